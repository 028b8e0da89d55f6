import { type Claim, credibleClaim, isNewer, type LedgerValue } from '../../../rollout/index.ts'
import { reconcile } from './catch-up.ts'
import { forge } from './forgeries.ts'
import type { Host, World } from './types.ts'
import { believedBy, seesAlive, useVotersOf } from './world.ts'

// Simulates voter discovery while one member lies about the voters, as in daemon/ledger/{group-ledger,news}.ts.

/** Makes a host treat a value as committed. */
export function adopt(world: World, host: Host, value: LedgerValue): void {
  world.steering.believed(value, 'committed')
  useVotersOf(host, value)
  reconcile(world, host, value)
}

/**
 * Asks some neighbours and the compromised member for the current voter set. May run at any time, because a forged
 * ledger value in gossip can make a real daemon ask.
 */
export function discover(world: World, host: Host): void {
  const { random, broken } = world
  const { voters, epoch } = believedBy(host)
  const isAlive = (node: Host['node']): boolean => seesAlive(world, host, node)
  const isNew = host.heard === undefined && !voters.includes(host.node)
  const claims = world.all
    .filter(other => other !== host && isAlive(other.node) && random.int(3) > 0)
    .map(({ node, heard, first }): Claim => ({ from: node, value: heard ?? first }))
    .filter(({ value }) => host.heard === undefined || isNewer(value, host.heard))
  // Do not send a forged later epoch to a new host that may be unable to reach the voters. That attack is outside the
  // scope of docs/internals/threat-model.md.
  const isBeyondLimits = isNew && !world.all.every(({ node }) => isAlive(node))
  const lie = forge(world)
  if (!isBeyondLimits || lie.epoch === world.watch.newest().epoch) {
    world.tally['false-claim'] += 1
    claims.push({ from: world.rogue!.node, value: lie })
  }
  const asker = { voters, epoch, isAlive, isNew: isNew || broken === 'lone-claim-believed', isComplete: true }
  const value = credibleClaim(claims, asker)
  if (value === undefined || value.epoch <= epoch || value.successors !== null) return
  world.tally['hearsay-followed'] += 1
  world.steering.believed(value, 'voters')
  host.hearsay = value
}
