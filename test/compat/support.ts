import { execFile } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import type { MembersResult, MemberView } from '../../protocol/index.ts'
import { COMPILE_CACHE, type CtlResult, type Daemon, type Sandbox } from '../support/daemons.ts'
import { fetchFrom } from '../support/http.ts'
import { eventually } from '../support/wait.ts'

/** Runs commands with a specific version of fleetctl against a specific daemon. */
export interface Operator {
  run(...args: string[]): Promise<CtlResult>
  /** Runs with `--format json` and returns the parsed output. Throws on a non-zero exit code. */
  json<T = Record<string, unknown>>(...args: string[]): Promise<T>
}

export function operator(fleetctl: string, box: Sandbox, daemon: Daemon, key: string = box.operatorKey): Operator {
  const run = (...args: string[]): Promise<CtlResult> =>
    new Promise(done => {
      const line = [fleetctl, '--api', `unix:${daemon.socket}`, '--key', key, ...args]
      execFile(
        process.execPath,
        line,
        { cwd: box.dir, env: { ...process.env, NODE_COMPILE_CACHE: COMPILE_CACHE } },
        (error, stdout, stderr) => done({ code: error === null ? 0 : Number(error.code ?? 1), stdout, stderr }),
      )
    })
  return {
    run,
    async json<T>(...args: string[]): Promise<T> {
      const { code, stdout, stderr } = await run('--format', 'json', ...args)
      if (code !== 0) throw new Error(`fleetctl ${args.join(' ')} exited with ${code}: ${stderr}${stdout}`)
      // A streaming command prints one line per update, and its final result on the last line.
      return JSON.parse(stdout.startsWith('{\n') ? stdout : stdout.trimEnd().split('\n').at(-1)!) as T
    },
  }
}

const startsFile = (box: Sandbox, host: string): string => join(box.dir, `${host}.starts`)

/**
 * Returns settings for a test layer whose program records each start, and whose health check fails if the image
 * contains a file named `broken`.
 */
export const appLayer = (box: Sandbox, host: string): Record<string, unknown> => ({
  app: {
    driver: 'process',
    command: ['sh', '-c', `echo "$$ $(cat version)" >> ${startsFile(box, host)}; echo serving; exec sleep 3600`],
    stopTimeout: '1s',
    checks: [{ name: 'intact', exec: 'test ! -e broken', interval: '200ms', timeout: '5s', failures: 2 }],
  },
})

/** Returns the PID and version of every start of a host's test app, oldest first. */
export function startsOn(box: Sandbox, host: string): { pid: number; version: string }[] {
  const lines = readFileSync(startsFile(box, host), 'utf8').trimEnd().split('\n')
  return lines.map(line => line.split(' ')).map(([pid, version]) => ({ pid: Number(pid), version: version! }))
}

/** Reports whether a process is running. A zombie does not count as running. */
export function isRunning(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8') !== ''
  } catch {
    return false
  }
}

/** Writes the files of one version of the app, and returns their directory. */
export function writeApp(box: Sandbox, version: string, files: Record<string, string> = {}): string {
  const directory = join(box.dir, `app-${version}`)
  mkdirSync(directory, { recursive: true })
  for (const [name, text] of Object.entries({ version, ...files })) writeFileSync(join(directory, name), text)
  return directory
}

export const buildApp = (ctl: Operator, directory: string, version: string): Promise<{ digest: string }> =>
  ctl.json('image', 'build', directory, '--name', 'shop', '--version', version)

export const rolloutOf = (version: string, ...flags: string[]): string[] => [
  ...['rollout', 'start', '--group', 'web', '--layer', 'app', '--image', `shop:${version}`],
  ...['--min-healthy', '100ms', '--deadline', '20s', '--timeout', '60s', ...flags],
]

/** Waits until exactly `count` members satisfy `wanted`. */
export function membersThat(
  ctl: Operator,
  count: number,
  wanted: (member: MemberView) => boolean,
): Promise<MemberView[]> {
  let members: readonly MemberView[] = []
  return eventually(
    `${count} members with ${wanted}`,
    async () => {
      members = (await ctl.json<MembersResult>('members')).members
      const found = members.filter(wanted)
      return found.length === count && found
    },
    { everyMs: 200, seen: () => members },
  )
}

export const isAlive = ({ status }: MemberView): boolean => status === 'alive'

export const serves =
  (version: string) =>
  ({ status, health, layers: [app] }: MemberView): boolean =>
    status === 'alive' && health === 'passing' && app?.version === `shop:${version}` && app.state === 'running'

/** Writes a project for `fleetctl deploy`, and returns its directory. */
export function writeRelease(box: Sandbox, name: string, rollout: Record<string, unknown> = {}): string {
  const file = {
    name,
    group: 'web',
    source: '.',
    run: { command: ['sleep', '3600'], stopTimeout: '1s' },
    rollout: { minHealthy: '100ms', ...rollout },
  }
  return writeApp(box, name, { 'deploy.yaml': stringify(file) })
}

/** Lists a host's metrics as `NAME TYPE`, and the labels of its layer metrics as `NAME{LABEL}`. */
export async function metricNames(host: Daemon): Promise<string[]> {
  const { body } = await fetchFrom(host.socket, '/metrics')
  const types = [...body.matchAll(/^# TYPE (.+)$/gm)].map(([, type]) => type!)
  const labelled = [...body.matchAll(/^(fleet\w+)\{(.*)\}/gm)].flatMap(([, name, labels]) =>
    [...labels!.matchAll(/(\w+)="/g)].map(([, label]) => `${name}{${label}}`),
  )
  // Include labels only for layer metrics, because transfer and peer series do not exist until their first event.
  return [...new Set([...types, ...labelled.filter(name => name.includes('layer'))])]
}

/** Whether output shows a missing or mistyped field. Node ids, keys and temporary names may spell `NaN` by chance. */
export const isGarbled = (output: string): boolean =>
  /undefined|NaN|\[object/.test(output.replaceAll(/\w{40,}|fleetd-test-\w+/g, ''))
