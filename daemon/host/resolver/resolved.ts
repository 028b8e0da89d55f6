import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { RESOLVER_ADDRESS, RESOLVER_INTERFACE } from './address.ts'

const RUNTIME_DIRECTORY = '/run/systemd/resolve'
const COMMAND_TIMEOUT_MS = 10_000

/**
 * The resolvectl settings, in the order applied. `dns` must be last: until the other settings are in place,
 * systemd-resolved could send non-fleet names to the resolver, which would forward them back in a loop.
 */
const SETTINGS = [
  ['default-route', 'no'],
  ['domain', '~fleet'],
  ['dnssec', 'no'],
  ['dnsovertls', 'no'],
  ['dns', RESOLVER_ADDRESS],
] as const

/**
 * Configures systemd-resolved, if present, to send fleet names to fleetd's resolver. The settings are per-interface, so
 * they disappear with the resolver's interface. A global `DNS=` entry is not used, because the resolver would then be
 * listed among the administrator's servers and receive every query.
 */
export async function routeFleetNames(): Promise<void> {
  if (!existsSync(`${RUNTIME_DIRECTORY}/io.systemd.Resolve`)) return
  const index = (await readFile(`/sys/class/net/${RESOLVER_INTERFACE}/ifindex`, 'utf8')).trim()
  const saved = await readFile(`${RUNTIME_DIRECTORY}/netif/${index}`, 'utf8').catch(() => '')
  if (saved.includes(RESOLVER_ADDRESS)) return
  for (const [setting, value] of SETTINGS)
    await promisify(execFile)('resolvectl', [setting, RESOLVER_INTERFACE, value], { timeout: COMMAND_TIMEOUT_MS })
}
