import { type Millis, nodeIdOf } from '../../../protocol/index.ts'
import type { DataDir } from '../../base/state/index.ts'
import type { TrustedClock } from '../../base/trusted-clock.ts'
import { isAlone, type MemberDirectory } from '../members/directory.ts'
import type { Roll } from './roll.ts'
import { createTrust, type Trust, type TrustInit } from './trust.ts'

/** Loads this node's membership and revocations, and advances the trusted clock to the newest stored policy. */
export async function openTrust(
  init: Pick<TrustInit, 'onChange' | 'onUnknown' | 'onRefused' | 'inviteStatus' | 'onUse'> & {
    readonly dataDir: DataDir
    readonly directory: MemberDirectory
    readonly now: () => Millis
    readonly latest: TrustedClock
    readonly roll: Roll
  },
): Promise<Trust> {
  const { dataDir, directory, roll, now, latest, ...listeners } = init
  const self = nodeIdOf(dataDir.key.publicKey)
  // Seed the list of past members from the stored peers, because a data directory of fleetd 0.1 has no such list.
  roll.merge([self, ...(await dataDir.peers.load()).map(([node]) => node)])
  const trust = createTrust({
    key: dataDir.key,
    store: {
      saveMembership: membership => dataDir.fleet.save(membership),
      saveRevocations: revocations => dataDir.revocations.add(revocations),
    },
    membership: await dataDir.fleet.load(),
    revocations: await dataDir.revocations.load(),
    now,
    known: node => directory.knows(node) || roll.has(node),
    remember: roll.add,
    isNewcomer: () => roll.size() <= 1,
    alone: () => isAlone(directory, self),
    ...listeners,
  })
  for (const policy of trust.authority()?.chain ?? []) latest.signed(policy.clock)
  return trust
}
