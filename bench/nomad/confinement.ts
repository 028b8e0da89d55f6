// By default, Nomad checks for updates, queries cloud metadata addresses, and looks for Consul and Docker. The
// benchmark always starts Nomad through this module, which disables all of that.
import { execFileSync } from 'node:child_process'
import { networkInterfaces } from 'node:os'

/** The fingerprinters that Nomad may run. The `env_*` ones are omitted because they query cloud metadata. */
const FINGERPRINTS = 'arch,cpu,host,memory,network,nomad,signal,storage'

export const CLIENT_OPTIONS = { 'fingerprint.allowlist': FINGERPRINTS, 'driver.allowlist': 'raw_exec' } as const

/** The part of the configuration that every agent has. */
export const agentConfig = (consulMock: string): string => `
disable_update_check = true
consul {
  address = "${consulMock}"
  grpc_address = "${consulMock}"
  auto_advertise = false
  server_auto_join = false
  client_auto_join = false
}
`

export function nobody(): { readonly uid: number; readonly gid: number } {
  const id = (flag: string): number => Number(execFileSync('id', [flag, 'nobody'], { encoding: 'utf8' }))
  return { uid: id('-u'), gid: id('-g') }
}

/**
 * Builds the command line that runs Nomad as `nobody` with a clean environment. Throws if this process can use any
 * network interface other than loopback.
 */
export function confined(program: string, home: string, args: readonly string[]): string[] {
  const others = Object.keys(networkInterfaces()).filter(name => name !== 'lo')
  if (others.length > 0)
    throw new Error(`refusing to start Nomad beside ${others.join(', ')}; use "npm run bench -- nomad"`)
  const { uid, gid } = nobody()
  return [
    ...['setpriv', `--reuid=${uid}`, `--regid=${gid}`, '--clear-groups', '--no-new-privs'],
    ...['env', '-i', `PATH=${process.env.PATH}`, `HOME=${home}`, `TMPDIR=${home}`, 'CHECKPOINT_DISABLE=1'],
    ...[program, ...args],
  ]
}
