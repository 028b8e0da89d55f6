import { lookup, Resolver } from 'node:dns/promises'
import { existsSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import type { CheckupResult } from '../../../protocol/index.ts'
import { LOOPBACK_ADDRESS, RESOLVER_ADDRESS, RESOLVER_INTERFACE, STACKS_PROBE } from './address.ts'

const ENABLED_UNIT = '/etc/systemd/system/multi-user.target.wants/fleetd-resolver.service'
const LOOKUP_TIMEOUT_MS = 3_000

export const hasResolver = (): boolean => RESOLVER_INTERFACE in networkInterfaces()

/**
 * Returns the container engine flags that select this host's resolver, or none if the resolver is off. No fallback
 * server is listed: musl queries all servers at once, and would accept a fallback's NXDOMAIN for a fleet name.
 */
export const resolverFlags = (): string[] => (hasResolver() ? [`--dns=${RESOLVER_ADDRESS}`] : [])

/**
 * Whether the resolver answers a container with its stack's names. It comes from the package, so it can be older than
 * the daemon. Undefined if it does not answer.
 */
export async function knowsStacks(): Promise<boolean | undefined> {
  const resolver = new Resolver({ timeout: LOOKUP_TIMEOUT_MS, tries: 1 })
  resolver.setServers([LOOPBACK_ADDRESS])
  return resolver.resolve4(STACKS_PROBE).then(
    () => true,
    ({ code }: NodeJS.ErrnoException) => (code === 'ENOTFOUND' ? false : undefined),
  )
}

/**
 * Checks that a name resolves as it would for an app. The check is skipped if the resolver is off, because the query
 * would then go to an external DNS server.
 */
export async function checkNames(name: string): Promise<NonNullable<CheckupResult['names']>> {
  if (!existsSync(ENABLED_UNIT) && !hasResolver()) return { resolver: false, error: null }
  const found = lookup(name).then(
    () => null,
    ({ code = 'EAI_FAIL' }: NodeJS.ErrnoException) => code,
  )
  return { resolver: true, error: await Promise.race([found, sleep(LOOKUP_TIMEOUT_MS, 'ETIMEOUT', { ref: false })]) }
}
