// Runs podman or Docker commands on the machine where fleetctl runs.
import { execFile, spawn } from 'node:child_process'
import type { Readable } from 'node:stream'
import * as z from 'zod'
import { FleetError } from '../../../../protocol/errors.ts'
import type { Context } from '../../../context.ts'
import { plain } from '../../../output/text.ts'

const QUERY_TIMEOUT_MS = 60_000
const MAX_ANSWER_BYTES = 16 * 1024 * 1024
const MAX_ERROR_CHARACTERS = 500

/** The container engines, in the same order of preference as on fleet hosts. */
export const ENGINES = ['podman', 'docker'] as const
export type Engine = (typeof ENGINES)[number]

/** The `source` prefix for each engine's local images, using skopeo's transport names. */
export const TRANSPORT: Readonly<Record<Engine, string>> = { podman: 'containers-storage:', docker: 'docker-daemon:' }

export type Caller = Pick<Context, 'terminal' | 'signal'>

const keys = z.record(z.string(), z.unknown()).nullish()
const imageSchema = z.object({
  Id: z.string().regex(/^(sha256:)?[0-9a-f]{64}$/),
  Architecture: z.string().optional(),
  RepoDigests: z.array(z.string()).nullish(),
  Config: z.object({ ExposedPorts: keys, Volumes: keys }).nullish(),
})

export interface LocalImage {
  readonly engine: Engine
  /** The image ID, without the `sha256:` prefix. */
  readonly id: string
  readonly architecture: string | undefined
  /**
   * Whether the image may also exist in a registry. With podman, this is true even for a locally built image, unless
   * its name starts with `localhost/`.
   */
  readonly isFromRegistry: boolean
  /** The exposed ports, such as `80/tcp`. */
  readonly ports: readonly string[]
  readonly volumes: readonly string[]
}

const lastWords = (stderr: string): string =>
  plain(stderr.trim().split('\n').slice(-2).join(' ')).slice(-MAX_ERROR_CHARACTERS)

function failure(engine: Engine, args: readonly string[], error: NodeJS.ErrnoException, stderr: string): FleetError {
  const message =
    error.code === 'ENOENT'
      ? `${engine} is not installed`
      : `"${engine} ${args[0]}" failed: ${lastWords(stderr) || error.message}`
  return new FleetError('unavailable', message, { cause: error })
}

function query({ terminal, signal }: Caller, engine: Engine, args: readonly string[]): Promise<string> {
  const options = { env: terminal.env, signal, timeout: QUERY_TIMEOUT_MS, maxBuffer: MAX_ANSWER_BYTES }
  return new Promise((resolve, reject) => {
    execFile(engine, args, options, (error, stdout, stderr) => {
      if (error === null) resolve(stdout.trim())
      else if (signal.aborted) reject(signal.reason)
      else
        reject(failure(engine, args, error as NodeJS.ErrnoException, error.killed ? 'the command timed out' : stderr))
    })
  })
}

/** Starts a long-running engine command. If it fails, `done` rejects with the last lines of its standard error. */
export function start(
  { terminal, signal }: Caller,
  engine: Engine,
  args: readonly string[],
): { stdout: Readable; stderr: Readable; done: Promise<void> } {
  const child = spawn(engine, args, { env: terminal.env, signal, stdio: ['ignore', 'pipe', 'pipe'] })
  let said = ''
  child.stderr.on('data', (piece: Buffer) => {
    said = (said + piece).slice(-4 * MAX_ERROR_CHARACTERS)
  })
  const done = new Promise<void>((resolve, reject) => {
    const fail = (error: Error): void => reject(signal.aborted ? signal.reason : failure(engine, args, error, said))
    child.once('error', fail)
    child.once('close', (code, killer) =>
      code === 0 ? resolve() : fail(new Error(`the command exited with ${code ?? killer}`)),
    )
  })
  return { stdout: child.stdout, stderr: child.stderr, done }
}

/** Returns the container engines to try: podman and Docker, or only the one that FLEETCTL_ENGINE names. */
export function allowedEngines({ terminal }: Caller): readonly Engine[] {
  const wanted = terminal.env.FLEETCTL_ENGINE?.trim().toLowerCase() ?? ''
  const engines = ENGINES.filter(engine => wanted === '' || engine === wanted)
  if (engines.length === 0) throw new FleetError('bad-input', `FLEETCTL_ENGINE is ${wanted}; expected podman or docker`)
  return engines
}

/** Why the engine cannot be used, or undefined if it can. */
export async function problemOf(caller: Caller, engine: Engine): Promise<string | undefined> {
  const format = engine === 'podman' ? '{{.Version.Version}}' : '{{.ServerVersion}}'
  try {
    // Check the output too, because Docker clients before version 23 exit with 0 when their daemon is down.
    return (await query(caller, engine, ['info', `--format=${format}`])) ? undefined : `${engine} does not answer`
  } catch (error) {
    caller.signal.throwIfAborted()
    const { message } = error as Error
    // When their daemon is down, some Docker clients report a nil pointer in the --format template.
    return message.includes('nil pointer') ? `${engine} does not answer` : message
  }
}

/**
 * Inspects a local image. Returns undefined if the image is missing or the engine fails. Use `problemOf` to tell the
 * two cases apart.
 */
export async function inspect(caller: Caller, engine: Engine, name: string): Promise<LocalImage | undefined> {
  try {
    const [answer] = JSON.parse(await query(caller, engine, ['image', 'inspect', '--', name]))
    const { Id, Architecture, RepoDigests, Config } = imageSchema.parse(answer)
    return {
      engine,
      id: Id.replace('sha256:', ''),
      architecture: Architecture,
      isFromRegistry: (RepoDigests ?? []).some(digest => !digest.startsWith('localhost/')),
      ports: Object.keys(Config?.ExposedPorts ?? {}),
      volumes: Object.keys(Config?.Volumes ?? {}),
    }
  } catch {
    caller.signal.throwIfAborted()
    return undefined
  }
}

/** Looks up an image by name in each allowed container engine, and returns the matches. */
export async function findLocalImages(caller: Caller, name: string): Promise<LocalImage[]> {
  const found = await Promise.all(allowedEngines(caller).map(engine => inspect(caller, engine, name)))
  return found.filter(image => image !== undefined)
}
