import { mkdirSync, readFileSync, realpathSync, renameSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'

/** How to reach one daemon. The token is stored only as a file path. */
export interface SavedHost {
  readonly api: string
  readonly tokenFile?: string | undefined
  readonly fingerprint?: string | undefined
}

/** The saved connection settings for one fleet. Its own address is the first host, the only one that 0.3 reads. */
export interface NamedContext extends SavedHost {
  /** The path of the key file. */
  readonly key?: string | undefined
  /** The fleet's id, if `host add` has used the context. */
  readonly fleet?: string | undefined
  /** The other hosts, in the order in which they are tried. */
  readonly fallbacks?: readonly SavedHost[] | undefined
}

export const hostsOf = ({ api, tokenFile, fingerprint, fallbacks = [] }: NamedContext): SavedHost[] => [
  { api, tokenFile, fingerprint },
  ...fallbacks,
]

/** Replaces the context's hosts. `hosts` must not be empty. */
export function withHosts(context: NamedContext, [first, ...others]: readonly SavedHost[]): NamedContext {
  const { api, tokenFile, fingerprint } = first!
  return { ...context, api, tokenFile, fingerprint, fallbacks: others.length === 0 ? undefined : others }
}

export interface Contexts {
  readonly current?: string | undefined
  readonly contexts: Readonly<Record<string, NamedContext>>
}

/** The built-in context: the daemon on this machine. */
export const LOCAL = 'local'

const fileOf = (env: NodeJS.ProcessEnv): string => join(env.HOME || homedir(), '.config/fleetctl/contexts.json')

/** Reads the saved contexts. Throws `bad-input` if the file is damaged or unreadable. */
export function readContexts(env: NodeJS.ProcessEnv): Contexts {
  const file = fileOf(env)
  try {
    return checked(JSON.parse(readFileSync(file, 'utf8').trim() || '{"contexts":{}}'))
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException
    // Treat an inaccessible directory like a missing file, because services often run with another user's HOME.
    if (code === 'ENOENT' || code === 'ENOTDIR' || (code === 'EACCES' && !isVisible(file))) return { contexts: {} }
    throw new FleetError('bad-input', `cannot read the contexts in ${file}: ${message}; repair or remove the file`, {
      cause,
    })
  }
}

const isVisible = (file: string): boolean => resolved(file) !== undefined

function resolved(file: string): string | undefined {
  try {
    return realpathSync(file)
  } catch {
    return undefined
  }
}

function checked(value: Partial<Contexts> | null): Contexts {
  if (typeof value?.contexts !== 'object' || value.contexts === null || Array.isArray(value.contexts))
    throw new Error('"contexts" must be an object')
  if (typeof (value.current ?? '') !== 'string') throw new Error('"current" must be a name')
  for (const [name, each] of Object.entries(value.contexts)) {
    checkFields(each, `context ${name}`)
    const { fallbacks = [] } = each
    if (!Array.isArray(fallbacks)) throw new Error(`"fallbacks" of context ${name} must be a list`)
    for (const host of fallbacks) checkFields(host, `a fallback of context ${name}`)
  }
  return value as Contexts
}

function checkFields(value: NamedContext | null, what: string): void {
  if (typeof value?.api !== 'string') throw new Error(`${what} has no "api"`)
  for (const field of ['key', 'tokenFile', 'fingerprint', 'fleet'] as const)
    if (value[field] !== undefined && typeof value[field] !== 'string')
      throw new Error(`"${field}" of ${what} must be a string`)
}

/** Updates the contexts file atomically. If the file is a symbolic link, its target is replaced. */
export function changeContexts(env: NodeJS.ProcessEnv, change: (before: Contexts) => Partial<Contexts>): void {
  const before = readContexts(env)
  const text = `${JSON.stringify({ ...before, ...change(before) }, null, 2)}\n`
  const file = resolved(fileOf(env)) ?? fileOf(env)
  const draft = `${file}.${process.pid}`
  try {
    mkdirSync(dirname(file), { recursive: true, mode: 0o700 })
    writeFileSync(draft, text, { mode: 0o600, flush: true })
    renameSync(draft, file)
  } catch (cause) {
    throw new FleetError('internal', `cannot save the contexts in ${file}: ${(cause as Error).message}`, { cause })
  }
}

export const findContext = ({ contexts }: Contexts, name: string): NamedContext | undefined =>
  Object.hasOwn(contexts, name) ? contexts[name] : undefined

/** Returns the named context, or throws `not-found` with a list of the saved contexts. */
export function requireContext(all: Contexts, name: string): NamedContext {
  const found = findContext(all, name)
  if (found !== undefined) return found
  const names = [LOCAL, ...Object.keys(all.contexts)].join(', ')
  throw new FleetError('not-found', `there is no context ${JSON.stringify(name.slice(0, 64))}; choose one of: ${names}`)
}

export function assertContextName(name: string): void {
  if (name === LOCAL)
    throw new FleetError('bad-input', `the context ${LOCAL} always means this machine's daemon; choose another name`)
  if (!/^[\p{L}\d][\p{L}\d._-]{0,62}$/u.test(name))
    throw new FleetError(
      'bad-input',
      `${JSON.stringify(name.slice(0, 64))} is not a context name; use up to 63 letters, digits, dots, dashes or underscores`,
    )
}
