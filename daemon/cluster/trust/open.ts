import { type Millis, nodeIdOf } from '../../../protocol/index.ts'
import type { DataDir } from '../../base/state/index.ts'
import type { TrustedClock } from '../../base/trusted-clock.ts'
import type { MemberDirectory } from '../members/directory.ts'
import { createTrust, type Trust } from './trust.ts'

/** Loads this node's membership and revocations, and advances the trusted clock to the newest stored policy. */
export async function openTrust(init: {
  readonly dataDir: DataDir
  readonly directory: MemberDirectory
  readonly now: () => Millis
  readonly latest: TrustedClock
  readonly onChange: () => void
}): Promise<Trust> {
  const { dataDir, directory, now, latest, onChange } = init
  const self = nodeIdOf(dataDir.key.publicKey)
  // Stored peers count as known: after a power cut they all come back at once, with invites that have long expired.
  const storedPeers = new Set((await dataDir.peers.load()).map(([node]) => node))
  const trust = createTrust({
    key: dataDir.key,
    store: {
      saveMembership: membership => dataDir.fleet.save(membership),
      saveRevocations: revocations => dataDir.revocations.add(revocations),
    },
    membership: await dataDir.fleet.load(),
    revocations: await dataDir.revocations.load(),
    now,
    known: node => directory.knows(node) || storedPeers.has(node),
    alone: () => directory.all().every(({ id }) => id === self),
    onChange,
  })
  for (const policy of trust.authority()?.chain ?? []) latest.signed(policy.clock)
  return trust
}
