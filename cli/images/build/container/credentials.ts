import type { ExecFileException } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join } from 'node:path'
import * as z from 'zod'
import { check, FleetError, parseJson } from '../../../../protocol/index.ts'
import { canonicalRegistry, DOCKER_HUB, type Reference } from './reference.ts'

const HELPER_TIMEOUT_MS = 60_000
const MAX_ERROR_LENGTH = 400
/** How the helper protocol says that nothing is stored. The exit code is the same as for a failure. */
const NOT_FOUND = 'credentials not found in native keychain'

/** A user and password, or an OAuth refresh token. */
type Credentials = { readonly basic: string } | { readonly refreshToken: string }

export interface Login {
  readonly credentials?: Credentials | undefined
  /** Why there are no credentials, if some may be stored but could not be read. */
  readonly problem?: string | undefined
}

const optional = z.string().optional()
const entrySchema = z.object({ auth: optional, username: optional, password: optional, identitytoken: optional })
const fileSchema = z.object({
  auths: z.record(z.string(), entrySchema).nullish(),
  credHelpers: z.record(z.string(), z.string()).nullish(),
  credsStore: optional,
})

/** Lists the registry credential files, in the order in which podman and skopeo read them. */
function authFiles(env: NodeJS.ProcessEnv): string[] {
  if (env.REGISTRY_AUTH_FILE) return [env.REGISTRY_AUTH_FILE]
  const home = env.HOME || homedir()
  return [
    env.XDG_RUNTIME_DIR
      ? join(env.XDG_RUNTIME_DIR, 'containers/auth.json')
      : `/run/containers/${process.getuid?.()}/auth.json`,
    join(env.XDG_CONFIG_HOME || join(home, '.config'), 'containers/auth.json'),
    join(env.DOCKER_CONFIG || join(home, '.docker'), 'config.json'),
  ]
}

/**
 * Looks for the credentials that `docker login` or `podman login` stored for the image's registry. A file or helper
 * that fails does not end the search, nor the pull, since the image may be public.
 */
export async function findLogin(reference: Reference, env: NodeJS.ProcessEnv): Promise<Login> {
  let problem: string | undefined
  for (const path of authFiles(env)) {
    const found = await loginIn(path, reference, env)
    if (found.credentials !== undefined) return found
    problem ??= found.problem
  }
  return { problem }
}

async function loginIn(path: string, reference: Reference, env: NodeJS.ProcessEnv): Promise<Login> {
  if (!existsSync(path)) return {}
  const text = await readFile(path, 'utf8').catch((error: NodeJS.ErrnoException) => error)
  if (typeof text !== 'string') return { problem: `${path} cannot be read (${text.code})` }
  const file = parseAuthFile(path, text.trim() || '{}')
  const helper = lookUp(file.credHelpers, reference) ?? file.credsStore
  const helped = helper ? await askHelper(`docker-credential-${helper}`, path, reference, env) : {}
  const credentials = helped.credentials ?? fromEntry(lookUp(file.auths, reference))
  return credentials === undefined ? helped : { credentials }
}

function parseAuthFile(path: string, text: string): z.infer<typeof fileSchema> {
  const file = check(fileSchema, parseJson(text))
  if (file.success) return file.data
  // Omit the parser's error, because it quotes the file and could reveal a password.
  throw new FleetError('bad-input', `${path} is not a valid credentials file; repair or remove it, and log in again`)
}

/** Finds the entry whose key is the longest match for the image. A key is a host, a URL, or `host/namespace`. */
function lookUp<T>(entries: Record<string, T> | null | undefined, { registry, repository }: Reference): T | undefined {
  const scopeOf = (key: string): string => {
    const [host = '', ...path] = key.replace(/^https?:\/\/([^/]*).*/, '$1').split('/')
    return `${[canonicalRegistry(host), ...path.filter(Boolean)].join('/')}/`
  }
  return Object.entries(entries ?? {})
    .filter(([key]) => `${registry}/${repository}/`.startsWith(scopeOf(key)))
    .sort(([a], [b]) => scopeOf(b).length - scopeOf(a).length)[0]?.[1]
}

function fromEntry(entry: z.infer<typeof entrySchema> = {}): Credentials | undefined {
  if (entry.identitytoken) return { refreshToken: entry.identitytoken }
  const login = entry.auth ? Buffer.from(entry.auth, 'base64') : entry.username && `${entry.username}:${entry.password}`
  return login ? { basic: Buffer.from(login).toString('base64') } : undefined
}

/** Queries the Docker credential helper that the file at `path` names. */
function askHelper(program: string, path: string, { registry }: Reference, env: NodeJS.ProcessEnv): Promise<Login> {
  // Load child_process only when it is needed, to keep it out of fleetctl's startup.
  const { execFile } = process.getBuiltinModule('node:child_process')
  return new Promise(resolve => {
    const failed = (why: string): void => resolve({ problem: `the credential helper ${program} failed (${why})` })
    const child = execFile(program, ['get'], { env, timeout: HELPER_TIMEOUT_MS }, (error, stdout, stderr) => {
      if (error?.code === 'ENOENT')
        return resolve({ problem: `the credential helper ${program} is not installed, but ${path} names it` })
      if (error !== null) return stdout.trim() === NOT_FOUND ? resolve({}) : failed(causeOf(error, stdout, stderr))
      try {
        const { Username, Secret } = z.object({ Username: z.string(), Secret: z.string() }).parse(JSON.parse(stdout))
        const entry = Username === '<token>' ? { identitytoken: Secret } : { username: Username, password: Secret }
        resolve({ credentials: fromEntry(entry) })
      } catch {
        failed('its answer is not valid')
      }
    })
    child.stdin?.on('error', () => undefined)
    child.stdin?.end(registry === DOCKER_HUB ? 'https://index.docker.io/v1/' : registry)
  })
}

/** Helpers write their errors to either stream. Output that looks like an answer is left out: it may hold a password. */
function causeOf({ code, killed, signal }: ExecFileException, stdout: string, stderr: string): string {
  if (typeof code === 'string') return code
  if (killed === true) return `it did not answer within ${HELPER_TIMEOUT_MS / 1000} s`
  const said = `${stderr} ${stdout.includes('"Secret"') ? '' : stdout}`.replaceAll(/[\s\p{C}]+/gu, ' ').trim()
  return said.slice(0, MAX_ERROR_LENGTH) || (signal ? `killed by ${signal}` : `exit code ${code}`)
}
