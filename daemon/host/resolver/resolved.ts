import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { promisify } from 'node:util'
import { RESOLVER_ADDRESS, RESOLVER_INTERFACE } from './address.ts'

const RUNTIME_DIRECTORY = '/run/systemd/resolve'
const COMMAND_TIMEOUT_MS = 10_000

/** The server comes last, so that it never gets other names, which it would send back to systemd-resolved. */
const SETTINGS = [
  ['default-route', 'no'],
  ['domain', '~fleet'],
  ['dnssec', 'no'],
  ['dnsovertls', 'no'],
  ['dns', RESOLVER_ADDRESS],
] as const

/**
 * Has systemd-resolved, if the host has it, send fleet names to the resolver. The settings are those of the resolver's
 * interface and end with it. A global `DNS=` would be mixed with the administrator's servers, and get every name.
 */
export async function routeFleetNames(): Promise<void> {
  if (!existsSync(`${RUNTIME_DIRECTORY}/io.systemd.Resolve`)) return
  const index = (await readFile(`/sys/class/net/${RESOLVER_INTERFACE}/ifindex`, 'utf8')).trim()
  const saved = await readFile(`${RUNTIME_DIRECTORY}/netif/${index}`, 'utf8').catch(() => '')
  if (saved.includes(RESOLVER_ADDRESS)) return
  for (const [setting, value] of SETTINGS)
    await promisify(execFile)('resolvectl', [setting, RESOLVER_INTERFACE, value], { timeout: COMMAND_TIMEOUT_MS })
}
