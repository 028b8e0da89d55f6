// Starts a program as another user with CAP_NET_BIND_SERVICE, so that it can listen on ports below 1024. Node's own
// change of user drops every capability, so setpriv makes the change instead.
import { execFile } from 'node:child_process'
import type { Account } from './accounts.ts'

export const SETPRIV = '/usr/bin/setpriv'
const PROBE_TIMEOUT_MS = 10_000

type Ids = Pick<Account, 'uid' | 'gid'>

export interface Launch {
  readonly command: readonly string[]
  readonly env: NodeJS.ProcessEnv
}

/**
 * What root must start to run `launch` as `account`. The first word of its command may not contain "=".
 *
 * setpriv starts as root, where a release's LD_PRELOAD would take it over. The variables therefore pass through it under
 * other names, and `env` restores them after the change of user. Their values are never in an argument.
 */
export function withLowPorts({ command, env }: Launch, { uid, gid }: Ids): Launch {
  const wrapped = Object.entries(env)
    .filter(([, value]) => value !== undefined)
    .map(([name, value], index) => [`FLEET_ENV_${index}`, `${name}=${value}`] as const)
  const user = [`--reuid=${uid}`, `--regid=${gid}`, '--clear-groups', '--no-new-privs']
  const capability = ['--inh-caps=+net_bind_service', '--ambient-caps=+net_bind_service']
  const restore = ['/usr/bin/env', '-S', ['-i', '--', ...wrapped.map(([name]) => `\${${name}}`)].join(' ')]
  return { command: [SETPRIV, ...user, ...capability, '--', ...restore, ...command], env: Object.fromEntries(wrapped) }
}

/** False if the daemon lacks the capability itself, or if setpriv or env is missing, too old or BusyBox's. */
export function canGrantLowPorts(account: Ids): Promise<boolean> {
  const { command, env } = withLowPorts({ command: ['/bin/sh', '-c', ':'], env: { PROBE: '1' } }, account)
  return new Promise(resolve => {
    execFile(SETPRIV, command.slice(1), { env, cwd: '/', timeout: PROBE_TIMEOUT_MS }, error => resolve(error === null))
  })
}
