import { lookup } from 'node:dns/promises'
import { existsSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import type { CheckupResult } from '../../../protocol/index.ts'
import { RESOLVER_ADDRESS, RESOLVER_INTERFACE } from './address.ts'

const ENABLED_UNIT = '/etc/systemd/system/multi-user.target.wants/fleetd-resolver.service'
const LOOKUP_TIMEOUT_MS = 3_000

const hasInterface = (): boolean => RESOLVER_INTERFACE in networkInterfaces()

/**
 * The flags that give a container this host's resolver, if it has one. No other name server is listed: musl asks all
 * at once, and would believe one that says a fleet name does not exist.
 */
export const resolverFlags = (): string[] => (hasInterface() ? [`--dns=${RESOLVER_ADDRESS}`] : [])

/** Looks a name up as a program would. Without the resolver it does not, because the query would leave the host. */
export async function checkNames(name: string): Promise<NonNullable<CheckupResult['names']>> {
  if (!existsSync(ENABLED_UNIT) && !hasInterface()) return { resolver: false, error: null }
  const found = lookup(name).then(
    () => null,
    ({ code = 'EAI_FAIL' }: NodeJS.ErrnoException) => code,
  )
  return { resolver: true, error: await Promise.race([found, sleep(LOOKUP_TIMEOUT_MS, 'ETIMEOUT', { ref: false })]) }
}
