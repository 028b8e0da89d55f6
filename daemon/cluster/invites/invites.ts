import type { Logger } from 'pino'
import {
  type Digest,
  FleetError,
  hasCurrentSigner,
  type InviteFact,
  type InviteView,
  LIMITS,
  type Millis,
  type NodeId,
  openInviteFact,
  sha256,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Network } from '../../network/index.ts'
import type { Audit } from '../audit/index.ts'
import type { MemberDirectory } from '../members/directory.ts'
import type { Trust } from '../trust/index.ts'
import { invitePeers } from './legacy/ring.ts'
import { type AddResult, factsOf, type InviteRegistry } from './registry.ts'
import { createSaver, type InviteFiles, type Item, loadItems, toItem } from './store.ts'
import { createInviteSync } from './sync.ts'
import { listInvites } from './view.ts'

/** The minimum interval between recomputing which peers to sync with. It coalesces bursts of member events. */
const PEER_REVIEW_MS = 2_000
/** The maximum number of statement hashes cached to skip duplicates. */
const MAX_REMEMBERED = 4_096

export interface Invites {
  list(): Promise<InviteView[]>
  /** Records an operator's statement and sends it to the other members. Resolves once it is on disk. */
  submit(kind: 'invite' | 'revocation', statement: Uint8Array): Promise<void>
  /** Records that a node was admitted with an invite. The invite counts as used at once, before the disk write. */
  admitted(use: InviteFact): void
  linkUp(peer: NodeId): void
  membersChanged(): void
  /** Syncs with peers again, because a new policy may authorize statements that were rejected before. */
  policyChanged(): void
}

export interface InvitesInit {
  readonly registry: InviteRegistry
  readonly files: InviteFiles
  readonly trust: Pick<Trust, 'self' | 'authority' | 'demand'>
  readonly directory: Pick<MemberDirectory, 'all' | 'members'>
  /** The network, whose `request` must be able to reach any member, not only direct neighbours. */
  readonly network: Pick<Network, 'serve' | 'request' | 'links'>
  readonly audit: Pick<Audit, 'note'>
  readonly now: () => Millis
  readonly log: Logger
}

/**
 * Loads the invite registry, then keeps it saved to disk and synced with the other members. Must be called before the
 * network starts.
 */
export async function createInvites(init: InvitesInit): Promise<Invites> {
  const { registry, files, trust, directory, network, audit, now, log } = init
  const peers = (): NodeId[] => invitePeers(trust.self, network.links(), directory.all())
  const save = createSaver(files, () => registry.entries(now()).flatMap(factsOf).map(toItem), log)
  const sync = createInviteSync({ registry, network, peers, receive, now, log })

  function verify([kind, statement]: Item): InviteFact | undefined {
    try {
      return openInviteFact(trust.demand(), kind, statement)
    } catch (error) {
      log.debug({ kind, reason: toFleetError(error).message }, 'dropped an invite record that failed verification')
      return undefined
    }
  }

  function restore(item: Item): boolean {
    const fact = verify(item)
    if (fact !== undefined) registry.add(fact, now())
    return fact !== undefined
  }

  /** Records a statement, but ignores new invites from a removed operator, who could otherwise fill the registry. */
  const add = (fact: InviteFact): AddResult =>
    registry.has(fact.invite.id) || hasCurrentSigner(trust.demand(), fact.invite) ? registry.add(fact, now()) : 'stale'

  function announce(facts: readonly InviteFact[], from?: NodeId): void {
    if (facts.length === 0) return
    for (const fact of facts) auditRevocation(audit, fact)
    sync.push(facts, from)
    void save()
  }

  /**
   * Hashes of the statements already recorded, used to skip the expensive verification when every neighbour sends the
   * same statements.
   */
  const recorded = new Set<Digest>()
  function receive(items: readonly Item[], from: NodeId): void {
    if (recorded.size > MAX_REMEMBERED) recorded.clear()
    const added: InviteFact[] = []
    for (const item of items) {
      const hash = sha256(item[1])
      const fact = recorded.has(hash) ? undefined : verify(item)
      if (fact === undefined) continue
      const result = add(fact)
      if (result === 'added') added.push(fact)
      if (result === 'added' || result === 'known') recorded.add(hash)
    }
    announce(added, from)
  }

  let isReviewDue = false
  let reviewed: readonly NodeId[] = []
  /**
   * Fetches invites from each member that is new in `peers()`. Skips neighbours, which are asked when their link comes
   * up.
   */
  function reviewPeers(): void {
    isReviewDue = false
    const known = new Set([...reviewed, ...network.links()])
    reviewed = peers()
    for (const peer of reviewed) if (!known.has(peer)) sync.pull(peer)
  }

  if (trust.authority() !== undefined) await loadItems(files, restore, log)
  return {
    list() {
      const members = directory.all().flatMap(({ id, name }) => {
        const certificate = directory.members()?.certificateOf(id)
        return certificate === undefined ? [] : [{ id, name, certificate }]
      })
      return listInvites(trust.demand(), registry.entries(now()), members, now())
    },
    async submit(kind, statement) {
      const fact = openInviteFact(trust.demand(), kind, statement)
      const result = add(fact)
      if (result === 'full' || result === 'stale') throw notRecorded(fact, result)
      if (result === 'added') announce([fact])
      await save()
    },
    admitted(use) {
      if (add(use) === 'added') announce([use])
    },
    linkUp: sync.pull,
    membersChanged() {
      if (!isReviewDue) setTimeout(reviewPeers, PEER_REVIEW_MS).unref()
      isReviewDue = true
    },
    policyChanged: () => peers().forEach(sync.pull),
  }
}

function notRecorded({ invite }: InviteFact, result: 'full' | 'stale'): FleetError {
  const cause =
    result === 'full'
      ? `the fleet has reached its limit of ${LIMITS.invites} stored invites; invites are deleted 30 days after they expire, so give future invites a shorter --ttl`
      : "the invite has expired according to the daemon's clock, or its signer was removed from the policy, so no new host can join with it"
  return new FleetError('refused', `cannot record invite ${invite.id.slice(0, 12)}: ${cause}`)
}

function auditRevocation(audit: InvitesInit['audit'], { kind, statement, invite }: InviteFact): void {
  if (kind !== 'revocation') return
  const { reason } = statement.body
  audit.note({
    kind: 'revocation',
    by: statement.signers.join(' '),
    text: `invite ${invite.id.slice(0, 12)} is revoked${reason === '' ? '' : `: ${reason}`}`,
    detail: { revocation: statement.id, invite: invite.id },
  })
}
