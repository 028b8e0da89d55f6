import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { createWriteStream, mkdirSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs'
import { chmod, mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { stringify } from 'yaml'
import { unseal } from '../../rollout/images/slot/seal.ts'
import { unpinAll } from './pins.ts'
import { freePort } from './ports.ts'
import { eventually } from './wait.ts'

/** Runs real fleetd and fleetctl processes from dist/ on loopback, in a private temporary directory. */

const ROOT = resolve(import.meta.dirname, '../..')
export const FLEETD = join(ROOT, 'dist/fleetd.js')
export const FLEETCTL = join(ROOT, 'dist/fleetctl.js')
/** The tests start fleetctl thousands of times, and compiling is a fifth of each run. */
export const COMPILE_CACHE = join(ROOT, 'node_modules/.cache/fleetctl')

export interface CtlResult {
  readonly code: number
  readonly stdout: string
  readonly stderr: string
}

/** A run of fleetctl. */
export interface CtlRun extends Promise<CtlResult> {
  /** Waits until fleetctl has printed the text on stdout or stderr. */
  prints(text: string): Promise<unknown>
}

export interface DaemonOptions {
  readonly name: string
  readonly group?: string
  readonly zone?: string
  readonly class?: string
  readonly join?: readonly string[]
  readonly init?: boolean
  readonly layers?: Record<string, unknown>
  readonly services?: Record<string, unknown>
  readonly flags?: readonly string[]
  /** Starts the daemon as `fleetd agent` with these Serf-compatible flags. */
  readonly serfFlags?: readonly string[]
  readonly port?: number
  /** The addresses to listen on. The default is 127.0.0.1 with a free port. */
  readonly listen?: readonly string[]
  /** A command prefix, such as `ip netns exec NAME`. It must exec the program, so that the pid stays the same. */
  readonly within?: readonly string[]
  readonly mdns?: boolean
  /** The path of a fleetd build to run instead of dist/fleetd.js. */
  readonly program?: string
  /** How long the daemon may take to be ready. */
  readonly readySeconds?: number
}

export interface Daemon {
  readonly name: string
  readonly dir: string
  readonly port: number
  readonly socket: string
  readonly process: ChildProcess
  /** Returns the daemon's log output so far. */
  log(): string
  ctl(...args: string[]): CtlRun
  /** Runs fleetctl with `--format json` and returns the parsed output. Throws on a non-zero exit code. */
  json<T = Record<string, unknown>>(...args: string[]): Promise<T>
  kill(signal: NodeJS.Signals): void
  /** Resolves with the exit code (or null when killed). */
  exited(): Promise<number | null>
  /** Restarts the daemon on the same data directory. Any given options override the old ones. */
  restart(changes?: Partial<DaemonOptions>): Promise<Daemon>
}

export interface Sandbox {
  readonly dir: string
  /** Starts a daemon, and resolves once the daemon has logged `fleetd ready`. */
  start(options: DaemonOptions): Promise<Daemon>
  /** Starts `count` daemons. The first creates a fleet, and the others join through the first. */
  fleet(count: number, options?: (index: number) => Partial<DaemonOptions>): Promise<Daemon[]>
  readonly operatorKey: string
  close(): Promise<void>
}

export async function sandbox(): Promise<Sandbox> {
  const dir = await mkdtemp(join(tmpdir(), 'fleetd-test-'))
  // Let programs that run as another user traverse the sandbox directory.
  await chmod(dir, 0o711)
  const running = new Set<Daemon>()
  const operatorKey = join(dir, 'operator.key')
  let isClosed = false

  const start = async (options: DaemonOptions): Promise<Daemon> => {
    const dataDir = join(dir, options.name)
    mkdirSync(dataDir, { recursive: true, mode: 0o700 })
    const port = options.port ?? (await freePort())
    const socket = join(dataDir, 'api.sock')
    const configFile = join(dir, `${options.name}.yaml`)
    writeFileSync(configFile, stringify({ layers: options.layers ?? {}, services: options.services }))
    const listen = options.listen ?? [`127.0.0.1:${port}`]
    const args = [
      ...(options.serfFlags === undefined ? [] : ['agent', ...options.serfFlags, '--']),
      ...['--data-dir', dataDir, '--name', options.name, '--api', `unix:${socket}`],
      ...listen.flatMap(address => ['--listen', address]),
      ...['--config', configFile, '--profile', 'local', '--log-format', 'json', '--log-level', 'debug'],
      // The daemons share a host, so the web UI is off unless a test asks for it.
      ...(options.flags?.includes('--web') === true ? [] : ['--web', 'off']),
      ...(options.mdns === true ? [] : ['--no-mdns']),
      ...(options.init === true ? ['--init', '--operator-key', operatorKey] : []),
      ...(options.group === undefined ? [] : ['--group', options.group]),
      ...(options.zone === undefined ? [] : ['--zone', options.zone]),
      ...(options.class === undefined ? [] : ['--class', options.class]),
      ...(options.join ?? []).flatMap(target => ['--join', target]),
      ...(options.flags ?? []),
    ]
    const logFile = join(dir, `${options.name}.log`)
    const [program = FLEETD, ...behind] = [...(options.within ?? []), options.program ?? FLEETD, ...args]
    // Refuse to start after cleanup: a timed-out test hook keeps running, and would leak the daemons that it starts.
    if (isClosed) throw new Error(`cannot start ${options.name}: the sandbox is closed`)
    const child = spawn(program, behind, {
      stdio: ['ignore', 'pipe', 'pipe'],
      env: { ...inherited(), NODE_OPTIONS: '' },
    })
    const sink = createWriteStream(logFile, { flags: 'a' })
    let text = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', chunk => {
        text += chunk
        sink.write(chunk)
      })
    }
    const exited = new Promise<number | null>(done => child.once('exit', code => done(code)))
    let hasEnded = false
    child.once('close', () => {
      hasEnded = true
    })
    const daemon: Daemon = {
      name: options.name,
      dir: dataDir,
      port,
      socket,
      process: child,
      log: () => text,
      ctl: (...ctlArgs) => fleetctl(['--api', `unix:${socket}`, '--key', operatorKey, ...ctlArgs]),
      async json<T>(...ctlArgs: string[]) {
        const result = await daemon.ctl('--format', 'json', ...ctlArgs)
        if (result.code !== 0)
          throw new Error(`fleetctl ${ctlArgs.join(' ')} exited with ${result.code}: ${result.stderr}${result.stdout}`)
        return JSON.parse(result.stdout) as T
      },
      kill: signal => void child.kill(signal),
      exited: () => exited,
      async restart(changes = {}) {
        if (child.exitCode === null && child.signalCode === null) {
          child.kill('SIGTERM')
          await exited
        }
        running.delete(daemon)
        return start({ ...options, port, ...changes })
      },
    }
    running.add(daemon)
    await eventually(`${options.name} to be ready`, () => hasEnded || text.includes('fleetd ready'), {
      seconds: options.readySeconds ?? 90,
      everyMs: 20,
      seen: () => text.slice(-2000),
    })
    if (!text.includes('fleetd ready'))
      throw new Error(`${options.name} exited with ${child.exitCode}; last seen: ${text.slice(-2000)}`)
    return daemon
  }

  return {
    dir,
    operatorKey,
    start,
    async fleet(count, options = () => ({})) {
      const first = await start({ name: 'n0', init: true, ...options(0) })
      const { token } = await first.json<{ token: string }>('invite', '--ttl', '1h')
      const rest: Daemon[] = []
      for (let i = 1; i < count; i++) rest.push(await start({ name: `n${i}`, join: [token], ...options(i) }))
      return [first, ...rest]
    },
    async close() {
      isClosed = true
      for (const daemon of running) daemon.kill('SIGCONT')
      for (const daemon of running) daemon.kill('SIGKILL')
      await Promise.all([...running].map(daemon => daemon.exited()))
      killOrphans(dir)
      await unpinAll(dir)
      // Make the read-only slot directories writable first, or only root could delete their files.
      await unseal(dir)
      await rm(dir, { recursive: true, force: true })
    },
  }
}

export function fleetctl(args: readonly string[], env: NodeJS.ProcessEnv = {}): CtlRun {
  let output = ''
  const result = new Promise<CtlResult>(done => {
    const child = execFile(
      process.execPath,
      [FLEETCTL, ...args],
      { env: { ...inherited(), NODE_COMPILE_CACHE: COMPILE_CACHE, ...env }, maxBuffer: 64 * 1024 * 1024 },
      (error, stdout, stderr) => {
        done({ code: error === null ? 0 : typeof error.code === 'number' ? error.code : 1, stdout, stderr })
      },
    )
    for (const stream of [child.stdout, child.stderr]) stream?.on('data', chunk => (output += chunk))
  })
  const prints = (text: string) =>
    eventually(`fleetctl to print "${text}"`, () => output.includes(text), { seen: () => output })
  return Object.assign(result, { prints })
}

/** Kills the processes that run inside `dir`. By design, apps outlive a killed daemon, so they would otherwise leak. */
function killOrphans(dir: string): void {
  for (const pid of readdirSync('/proc').map(Number).filter(Number.isInteger)) {
    try {
      if (
        readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(dir) ||
        readlinkSync(`/proc/${pid}/cwd`).startsWith(dir) ||
        // Also check the environment, because /proc no longer shows the path of a cwd on an unmounted file system.
        readFileSync(`/proc/${pid}/environ`, 'utf8').includes(`FLEET_DATA=${dir}/`)
      )
        process.kill(pid, 'SIGKILL')
    } catch {
      // The process has exited or belongs to another user.
    }
  }
}

/** Returns the environment for child processes, without the unneeded extra CAs that triple Node's startup time. */
const inherited = (): NodeJS.ProcessEnv => ({ ...process.env, NODE_EXTRA_CA_CERTS: undefined })
