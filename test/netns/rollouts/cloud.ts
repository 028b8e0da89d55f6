import { spawn } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import type { Host, Lan, World } from '../../support/netns.ts'
import { on } from '../support.ts'

export const GROUP = 'web'

/**
 * The HTTP server that every host runs. Responds with the code in the image's `status` file. If that code is 200, also
 * logs the time at which serving started.
 */
const SERVER = `
import { createServer } from 'node:http'
import { appendFileSync, readFileSync } from 'node:fs'
const status = Number(readFileSync('status', 'utf8'))
createServer((_, response) => response.writeHead(status).end()).listen(8080, '127.0.0.1', () => {
  if (status === 200) appendFileSync(process.env.TRACE, 'up ' + Date.now() + ' ' + process.env.HOST + '\\n')
})
`

/** Returns a shell script that sends an idempotent request to the fake cloud and waits for it to complete. */
const ask = (dir: string, what: string): string => `
ask=${dir}/ask/${what}-$FLEET_HOST
[ -e $ask.done ] && exit 0
printf '%s\\n%s\\n%s\\n' "$FLEET_DIRECTORY" "$FLEET_IMAGE" "$FLEET_REPLACES" > $ask.tmp && mv $ask.tmp $ask.ask
while [ ! -e $ask.done ]; do sleep 0.2; done`

/** A fake cloud that launches and terminates network namespaces at fleetd's request. */
export interface Cloud {
  /** The running hosts and their daemons, by name. */
  readonly hosts: ReadonlyMap<string, { readonly host: Host; daemon: Daemon | undefined }>
  /** The names of all hosts ever launched, in launch order. */
  readonly made: readonly string[]
  /** Boots a host from an image's files. */
  boot(name: string, content: string, settings: { image?: string; replaces?: string }): Promise<Daemon>
  /** When hosts started and stopped serving, oldest first. */
  trace(): { readonly what: 'up' | 'down'; readonly at: number; readonly host: string }[]
  close(): Promise<void>
}

/** Creates an image directory with a server that responds with HTTP `status`, and returns its path. */
export function content(box: Sandbox, version: string, status = 200): string {
  const dir = join(box.dir, `image-${version}`)
  mkdirSync(dir)
  writeFileSync(join(dir, 'server.mjs'), SERVER)
  writeFileSync(join(dir, 'status'), `${status}`)
  writeFileSync(join(dir, 'version'), version)
  return dir
}

export function cloudOn(world: World, lan: Lan, box: Sandbox, invite: string): Cloud {
  const dir = join(box.dir, 'cloud')
  mkdirSync(join(dir, 'ask'), { recursive: true })
  const trace = join(dir, 'trace')
  writeFileSync(trace, '')
  const hosts = new Map<string, { host: Host; daemon: Daemon | undefined }>()
  const made: string[] = []
  const errors: unknown[] = []
  let busy: Promise<void> = Promise.resolve()

  const cloud: Cloud = {
    hosts,
    made,
    async boot(name, from, { image, replaces }) {
      const host = world.host(`h${made.length}`)
      made.push(name)
      host.plug(lan, 'eth0', [`10.77.0.${100 + made.length}/24`])
      const entry: { host: Host; daemon: Daemon | undefined } = { host, daemon: undefined }
      hosts.set(name, entry)
      const disk = join(dir, name)
      cpSync(from, disk, { recursive: true })
      const [program = '', ...args] = [...host.within, process.execPath, 'server.mjs']
      spawn(program, args, { cwd: disk, env: { ...process.env, TRACE: trace, HOST: name }, stdio: 'ignore' })
      entry.daemon = await box.start({
        ...on(host),
        name,
        group: GROUP,
        join: [invite],
        flags: ['--profile', 'lan', ...(replaces === undefined ? [] : ['--replaces', replaces])],
        layers: {
          host: {
            driver: 'instance',
            ...(image === undefined ? {} : { image }),
            launch: ask(dir, 'launch'),
            terminate: ask(dir, 'terminate'),
            hooks: { drain: `echo "down $(date +%s%3N) ${name}" >> ${trace}` },
            checks: [{ name: 'web', http: 'http://127.0.0.1:8080/', interval: '300ms', timeout: '5s', failures: 3 }],
          },
        },
      })
      return entry.daemon
    },
    trace: () =>
      readFileSync(trace, 'utf8')
        .split('\n')
        .filter(line => line !== '')
        .map(line => line.split(' '))
        .map(([what, at, host]) => ({ what: what as 'up' | 'down', at: Number(at), host: host! }))
        .sort((a, b) => a.at - b.at),
    async close() {
      clearInterval(timer)
      await busy
      if (errors.length > 0) throw errors[0]
    },
  }

  /**
   * Handles a launch or terminate request. As in a cloud API, launching the same name again does nothing, even if that
   * host has since been terminated.
   */
  const serve = async (asked: string): Promise<void> => {
    const [, what, name] = /^(launch|terminate)-(.+)\.ask$/.exec(asked)!
    const [from = '', , replaces] = readFileSync(join(dir, 'ask', asked), 'utf8').split('\n')
    rmSync(join(dir, 'ask', asked))
    const done = join(dir, 'ask', asked.replace(/ask$/, 'done'))
    if (existsSync(done)) return
    if (what === 'launch' && !made.includes(name!))
      void cloud.boot(name!, from, { replaces: replaces! }).catch(() => undefined)
    writeFileSync(done, '')
    if (what === 'terminate') {
      const gone = hosts.get(name!)
      hosts.delete(name!)
      // Kill all of the host's processes at once, as terminating a real machine would.
      for (const pid of gone?.host.pids() ?? []) {
        try {
          process.kill(pid, 'SIGKILL')
        } catch {
          // The process has already exited.
        }
      }
    }
  }
  const timer = setInterval(() => {
    busy = busy.then(async () => {
      for (const asked of readdirSync(join(dir, 'ask')).filter(file => file.endsWith('.ask')))
        await serve(asked).catch(error => errors.push(error))
    })
  }, 100)
  return cloud
}
