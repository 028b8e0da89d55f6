import { readFile } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join } from 'node:path'
import * as z from 'zod'
import { FleetError } from '../../../../protocol/index.ts'
import { canonicalRegistry, DOCKER_HUB, type Reference } from './reference.ts'

const HELPER_TIMEOUT_MS = 60_000

/** A user and password, or an OAuth refresh token. */
export type Credentials = { readonly basic: string } | { readonly refreshToken: string }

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

/** Returns the credentials that `docker login` or `podman login` stored for the image's registry. */
export async function findCredentials(reference: Reference, env: NodeJS.ProcessEnv): Promise<Credentials | undefined> {
  for (const path of authFiles(env)) {
    const file = await readAuthFile(path)
    if (file === undefined) continue
    const helper = lookUp(file.credHelpers, reference) ?? file.credsStore
    const found = (helper && (await askHelper(helper, reference, env))) || fromEntry(lookUp(file.auths, reference))
    if (found !== undefined) return found
  }
  return undefined
}

async function readAuthFile(path: string): Promise<z.infer<typeof fileSchema> | undefined> {
  const text = (await readFile(path, 'utf8').catch(() => '')).trim()
  try {
    return text === '' ? undefined : fileSchema.parse(JSON.parse(text))
  } catch {
    // Omit the parser's error, because it quotes the file and could reveal a password.
    throw new FleetError('bad-input', `${path} is not a valid credentials file; repair or remove it, and log in again`)
  }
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

/** Queries a Docker credential helper. Returns undefined if the helper is missing or has no credentials. */
function askHelper(helper: string, { registry }: Reference, env: NodeJS.ProcessEnv): Promise<Credentials | undefined> {
  // Load child_process only when it is needed, to keep it out of fleetctl's startup.
  const { execFile } = process.getBuiltinModule('node:child_process')
  return new Promise(resolve => {
    const child = execFile(`docker-credential-${helper}`, ['get'], { env, timeout: HELPER_TIMEOUT_MS }, (_, output) => {
      try {
        const { Username, Secret } = z.object({ Username: z.string(), Secret: z.string() }).parse(JSON.parse(output))
        resolve(
          fromEntry(Username === '<token>' ? { identitytoken: Secret } : { username: Username, password: Secret }),
        )
      } catch {
        resolve(undefined)
      }
    })
    child.stdin?.on('error', () => undefined)
    child.stdin?.end(registry === DOCKER_HUB ? 'https://index.docker.io/v1/' : registry)
  })
}
