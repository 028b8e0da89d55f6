// Turns claims into fleetd's nftables table. The kernel cannot match an incoming packet by its receiver's user, so the
// rules match the cgroup in which the receiving socket was created.
import { RESOLVER_ADDRESS } from '../resolver/index.ts'
import { type Claims, portsOf, rivalsOf } from './claims.ts'
import type { PortRange } from './ranges.ts'

const TABLE = 'inet fleetd'
/**
 * In a cgroup namespace, Linux before 6.12 counts levels from the machine's root cgroup, which is an unknown number of
 * levels up. A level that is wrong matches nothing.
 */
const HIDDEN_LEVELS = 8

export interface CgroupLayout {
  /** Maps each restricted app to its cgroup's path below /sys/fs/cgroup. */
  readonly groups: ReadonlyMap<string, string>
  readonly isNamespace: boolean
}

function setOf(ranges: readonly PortRange[], protocol: string): string | undefined {
  const items = ranges
    .filter(range => range.protocol === protocol)
    // Older versions of nft reject a range of one port.
    .map(({ first, last }) => (first === last ? `${first}` : `${first}-${last}`))
  return items.length === 0 ? undefined : `{ ${[...new Set(items)].sort().join(', ')} }`
}

function matchesOf(claims: Claims, app: string, rivals: readonly string[], protocol: string, end: 'd' | 's'): string[] {
  const others = rivals.flatMap(owner => portsOf(claims, owner))
  const [own, taken] = [setOf(portsOf(claims, app), protocol), setOf(others, protocol)]
  const resolver = `ip ${end}addr ${RESOLVER_ADDRESS} ${protocol} ${end}port 53`
  if (taken === undefined) return [resolver]
  return [resolver, `${protocol} ${end}port ${taken}${own === undefined ? '' : ` ${protocol} ${end}port != ${own}`}`]
}

/** Returns a script for `nft -f`, which replaces the table in one transaction. */
export function rulesOf(claims: Claims, { groups, isNamespace }: CgroupLayout): string {
  if (groups.size === 0) return `table ${TABLE}\ndelete table ${TABLE}\n`
  const input = ['type filter hook input priority filter']
  const output = ['type filter hook output priority filter', 'tcp flags & (syn | ack) != syn | ack accept']
  const chains = chain('refuse', ['reject with tcp reset', 'reject'])
  for (const [at, [app, group]] of [...groups].entries()) {
    const depth = group.split('/').length
    const levels = Array.from({ length: isNamespace ? HIDDEN_LEVELS + 1 : 1 }, (_, hidden) => depth + hidden)
    chains.push(
      ...chain(
        `app${at}`,
        levels.map(level => `socket cgroupv2 level ${level} "${group}" jump refuse`),
      ),
    )
    const { mayTake, uids = [] } = claims[app] ?? {}
    const rivals = rivalsOf(claims, app, mayTake)
    for (const protocol of ['tcp', 'udp'])
      input.push(...matchesOf(claims, app, rivals, protocol, 'd').map(match => `${match} jump app${at}`))
    // A handshake that reuses a connection in TIME_WAIT has no cgroup to match, but the answer to its SYN has a user.
    // The reset ends that attempt, and the client's next SYN is refused above.
    for (const uid of uids.filter(uid => uid !== 0)) {
      const others = rivals.filter(owner => !claims[owner]!.uids.includes(uid))
      output.push(...matchesOf(claims, app, others, 'tcp', 's').map(match => `${match} meta skuid ${uid} goto refuse`))
    }
  }
  const table = [`table ${TABLE} {`, ...chains, ...chain('input', input), ...chain('output', output), '}']
  return [`table ${TABLE}`, `flush table ${TABLE}`, ...table, ''].join('\n')
}

const chain = (name: string, rules: readonly string[]): string[] => [`chain ${name} {`, ...rules, '}']
