import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import type { ApiEndpoint } from '../client.ts'
import { LOCAL, type NamedContext, readContexts, requireContext } from './store.ts'

export interface SelectOptions {
  readonly api?: string
  readonly apiTokenFile?: string
  readonly apiFingerprint?: string
  readonly context?: string
  /** Set for a command that changes the daemon's own host, and so must not use another one. */
  readonly isForOneHost?: boolean
}

/** The daemon that a command connects to, and the setting that selected it. */
export interface Selection {
  readonly endpoint: ApiEndpoint
  /** The context's other hosts, for when `endpoint` is unavailable. */
  readonly fallbacks: readonly ApiEndpoint[]
  /**
   * How the daemon was selected. `address`: --api or FLEETCTL_API. `named`: --context or FLEETCTL_CONTEXT. `current`:
   * the current context. `local`: the default socket.
   */
  readonly source: 'address' | 'named' | 'current' | 'local'
  /**
   * The selected fleetctl context. If --api or FLEETCTL_API gives the daemon's address, only the context's key is used.
   */
  readonly context: (NamedContext & { readonly name: string }) | undefined
}

/**
 * Selects the daemon to connect to. In order of precedence: --api, --context, FLEETCTL_API, FLEETCTL_CONTEXT,
 * FLEETD_DATA_DIR, the current context.
 */
export function select(options: SelectOptions, variables: NodeJS.ProcessEnv): Selection {
  const env = options.context === undefined || options.api !== undefined ? variables : withoutApi(variables)
  const address = options.api ?? env.FLEETCTL_API
  const named = options.context ?? (env.FLEETCTL_CONTEXT || undefined)
  // FLEETD_DATA_DIR overrides the current context. fleetd's systemd unit sets that variable, and the unit's fleetctl
  // commands must reach the local daemon.
  const usesCurrent = address === undefined && env.FLEETD_DATA_DIR === undefined
  const context = contextOf(named, usesCurrent, env)
  // With an explicit address, ignore the context's connection settings, so that the context's token is never sent to
  // another daemon.
  const saved = address === undefined ? context : undefined
  const tokenFile = (options.apiTokenFile ?? env.FLEETCTL_API_TOKEN_FILE) || undefined
  const fingerprint = options.apiFingerprint ?? env.FLEETCTL_API_FINGERPRINT
  const endpoint = {
    address: address ?? saved?.api ?? localAddress(env),
    tokenFile: tokenFile ?? saved?.tokenFile,
    fingerprint: fingerprint ?? saved?.fingerprint,
  }
  // Each daemon has its own certificate, so a given fingerprint does not replace that of a fallback.
  const fallbacks = (options.isForOneHost === true ? [] : (saved?.fallbacks ?? [])).map(host => ({
    address: host.api,
    tokenFile: tokenFile ?? host.tokenFile,
    fingerprint: host.fingerprint ?? fingerprint,
  }))
  const chosen = { endpoint, fallbacks, context }
  if (address !== undefined) return { ...chosen, source: 'address' }
  if (context === undefined) return { ...chosen, source: 'local' }
  return { ...chosen, source: named === undefined ? 'current' : 'named' }
}

/** Removes FLEETCTL_API with its token and fingerprint variables, so that they are not used for another address. */
function withoutApi(env: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { FLEETCTL_API, FLEETCTL_API_TOKEN_FILE: _token, FLEETCTL_API_FINGERPRINT: _fingerprint, ...rest } = env
  return FLEETCTL_API === undefined ? env : rest
}

function contextOf(named: string | undefined, usesCurrent: boolean, env: NodeJS.ProcessEnv): Selection['context'] {
  if (named === LOCAL || (named === undefined && !usesCurrent)) return undefined
  const all = readContexts(env)
  const name = named ?? all.current ?? LOCAL
  return name === LOCAL ? undefined : { ...requireContext(all, name), name }
}

/** The data directory of a daemon that runs as root or from the Debian package. */
const SYSTEM_DATA_DIR = '/var/lib/fleetd'

export function localAddress(env: NodeJS.ProcessEnv): string {
  const own = join(env.HOME || homedir(), '.local/share/fleetd')
  const isSystem = process.getuid?.() === 0 || (!existsSync(join(own, 'fleetd.sock')) && existsSync(SYSTEM_DATA_DIR))
  return `unix:${env.FLEETD_DATA_DIR ?? (isSystem ? SYSTEM_DATA_DIR : own)}/fleetd.sock`
}
