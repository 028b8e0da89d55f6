// Runs the programs that read and write copies of data: restic, tar and fleetd's own copying process.
import type { ChildProcess } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { createInterface } from 'node:readline'
import { FleetError, sha256 } from '../../protocol/index.ts'
import type { Shell } from '../base/command.ts'
import { environmentWith } from '../base/environment.ts'
import { SECRET_CONTEXT_BYTES } from '../base/redaction.ts'
import { prepareSpawn, type Stdio } from '../base/spawn.ts'
import { isRoot } from '../host/drivers/index.ts'

const SETPRIV = '/usr/bin/setpriv'
const VARIABLES = 'variables'
const ERROR_BYTES = 4096 + SECRET_CONTEXT_BYTES
const KILL_AFTER_MS = 3_000
const WATCH_EVERY_MS = 1_000

export const findProgram = (name: string): string | undefined =>
  (process.env.PATH ?? '/usr/bin:/bin')
    .split(delimiter)
    .map(directory => join(directory, name))
    .find(path => existsSync(path))

export interface Program extends Partial<Shell> {
  /** For messages. */
  readonly name: string
  readonly command: readonly string[]
  readonly stdio?: Stdio
  /** The program is killed once its errors match this. */
  readonly fatal?: RegExp | undefined
  readonly signal: AbortSignal
}

export interface Started {
  readonly child: ChildProcess
  /** Rejects with the program's last words if it fails, or with the signal's reason. */
  readonly ended: Promise<void>
}

/** A program that outlived the daemon could write into what the next one is working on. */
export const endingWithDaemon = (command: readonly string[]): string[] => [
  ...(existsSync(SETPRIV) ? [SETPRIV, '--pdeathsig', 'KILL', '--'] : []),
  ...command,
]

function failureOf(name: string, errors: string, how: string): FleetError {
  const lines = errors
    .split('\n')
    .filter(line => /\w/.test(line) && !/^\s|^[\w./]+\.[\w.()*]+$|^tar: Exiting/.test(line))
  const said = [...new Set(lines.length > 3 ? [lines[0]!, ...lines.slice(-2)] : lines)].join('; ').slice(0, 600)
  const code = /no space left on device|quota exceeded/i.test(errors) ? 'no-space' : 'unavailable'
  return new FleetError(code, `${name} failed: ${said || how}`)
}

export async function start(program: Program): Promise<Started> {
  const {
    name,
    env = {},
    isolated = true,
    stdio = ['ignore', 'pipe', 'pipe'],
    redact,
    fatal,
    signal,
    ...rest
  } = program
  signal.throwIfAborted()
  const child = (await prepareSpawn({ cwd: '/', ...rest, env: environmentWith(env, isolated) }))(stdio)
  let errors = ''
  child.stderr?.on('data', text => {
    errors = (errors + text).slice(-ERROR_BYTES)
    if (fatal?.test(errors)) kill('SIGKILL')
  })
  child.stdin?.on('error', () => undefined)
  const kill = (how: NodeJS.Signals): void => {
    try {
      process.kill(-child.pid!, how)
    } catch {
      // All its processes have ended.
    }
  }
  let late: NodeJS.Timeout | undefined
  // restic removes its lock when it is interrupted.
  const stop = (): void => {
    kill('SIGINT')
    child.stdout?.destroy()
    late = setTimeout(kill, KILL_AFTER_MS, 'SIGKILL')
  }
  if (signal.aborted) stop()
  else signal.addEventListener('abort', stop)
  const ended = new Promise<void>((resolve, reject) => {
    child.once('error', reject).once('exit', () => kill('SIGKILL'))
    child.once('close', (code, by) => {
      if (signal.aborted) reject(signal.reason)
      else if (code === 0) resolve()
      else reject(failureOf(name, redact?.(errors) ?? errors, by === null ? `exit code ${code}` : `killed by ${by}`))
    })
  }).finally(() => {
    clearTimeout(late)
    signal.removeEventListener('abort', stop)
  })
  // The caller may await it late.
  ended.catch(() => undefined)
  return { child, ended }
}

/** Runs a program to its end. If `onLine` throws, so does this. */
export async function run(program: Program, onLine: (line: string) => void = () => undefined): Promise<void> {
  const stop = new AbortController()
  const { child, ended } = await start({ ...program, signal: AbortSignal.any([program.signal, stop.signal]) })
  createInterface({ input: child.stdout! }).on('line', line => {
    try {
      onLine(line)
    } catch (error) {
      stop.abort(error)
    }
  })
  await ended
}

/** systemd's sandbox keeps the daemon from setting setuid and setgid bits, which apps' files may have. */
const isSandboxed = (): boolean =>
  isRoot() && existsSync('/run/systemd/system') && /^Seccomp:\s*2/m.test(readFileSync('/proc/self/status', 'latin1'))

const THROUGH_SYSTEMD = ['systemd-run', '--quiet', '--collect', '--service-type=oneshot', '-pDefaultDependencies=no']

/** The prefix that runs a command outside the daemon's sandbox. */
export const unconfined = (): string[] => (isSandboxed() ? [...THROUGH_SYSTEMD, '--'] : [])

/** Runs a program that unpacks files below `directory`, with all their modes. */
export async function runUnpacker(program: Program, directory: string): Promise<void> {
  if (!isSandboxed()) return run({ ...program, command: endingWithDaemon(program.command) })
  const [unit, log] = [`fleetd-unpack-${sha256(Buffer.from(directory)).slice(0, 12)}`, join(directory, 'errors')]
  const stop = (): Promise<void> =>
    run({ name: 'systemctl', command: ['systemctl', 'stop', unit], signal: new AbortController().signal }).catch(
      () => undefined,
    )
  const properties = [
    'ProtectSystem=strict',
    `ReadWritePaths=${JSON.stringify(directory)}`,
    'NoNewPrivileges=yes',
    'PartOf=fleetd.service',
    'StandardOutput=null',
    `StandardError=truncate:${log}`,
    `EnvironmentFile=${await writeVariables(directory, { ...program.env })}`,
  ]
  const words = program.command.map(word => word.split('$').join('$$'))
  const command = [...THROUGH_SYSTEMD, `--unit=${unit}`, ...properties.map(each => `-p${each}`), '--', ...words]
  await stop()
  await rm(log, { force: true })
  const readErrors = async (): Promise<string> => (await readFile(log, 'utf8').catch(() => '')).slice(-ERROR_BYTES)
  const failed = new AbortController()
  const watching = setInterval(async () => program.fatal?.test(await readErrors()) && failed.abort(), WATCH_EVERY_MS)
  try {
    await run({ name: program.name, command, signal: AbortSignal.any([program.signal, failed.signal]) })
  } catch (error) {
    const errors = await readErrors()
    throw program.signal.aborted || errors === '' ? error : failureOf(program.name, errors, '')
  } finally {
    clearInterval(watching)
    await stop()
    await rm(join(directory, VARIABLES), { force: true })
  }
}

/** Any user can read a unit's settings, but not this file. */
async function writeVariables(directory: string, variables: Record<string, string>): Promise<string> {
  const lines = Object.entries(variables).map(([name, value]) => `${name}="${value.replace(/["\\`$]/g, '\\$&')}"\n`)
  await writeFile(join(directory, VARIABLES), lines.join(''), { mode: 0o600 })
  return join(directory, VARIABLES)
}
