import {
  type Admitted,
  type Authority,
  assertWithinInvite,
  authorityFrom,
  certify,
  checkCertificate,
  explainExpiry,
  FleetError,
  type FleetId,
  type Invite,
  type InviteFact,
  type InviteToken,
  type KeyPair,
  type Millis,
  type NodeId,
  type NodeRecord,
  nodeIdOf,
  openInviteUse,
  type Rejection,
  type Statement,
  type StatementKind,
  sign,
  toFleetError,
  withPolicy,
  withRevocation,
  withStoredRevocation,
} from '../../../protocol/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { ExplainedAdmission } from '../../network/index.ts'
import type { InviteRegistry } from '../invites/registry.ts'

/** The stored proof that a node belongs to a fleet: the policy chain and the node's certificate. */
export interface StoredMembership {
  readonly chain: readonly Uint8Array[]
  readonly certificate: Uint8Array
}

/** Persistence for trust state. Each promise resolves once the data is on disk. */
export interface TrustStore {
  saveMembership(membership: StoredMembership): Promise<void>
  /** Adds to the revocations saved earlier. */
  saveRevocations(revocations: readonly Uint8Array[]): Promise<void>
}

export type NodeLabels = Pick<NodeRecord, 'class' | 'group' | 'zone' | 'tags'>

/**
 * Holds this node's credentials, admits peers, and owns the `Authority`. A node belongs to no fleet (is unclaimed)
 * until it receives an invite token, and can never move to another fleet afterwards.
 */
export interface Trust extends ExplainedAdmission {
  readonly self: NodeId
  /** Undefined while the daemon belongs to no fleet. */
  authority(): Authority | undefined
  /** Throws `unclaimed` while the daemon belongs to no fleet. */
  demand(): Authority
  /**
   * Joins a fleet with an invite, and returns true if the certificate changed. Throws if this node belongs to another
   * fleet. A node that already has a certificate switches to the new invite only if its old invite has expired, a peer
   * has refused the node, or it has never met a member. Switching lets the node connect to members that have never seen
   * it. The new invite must be valid and allow `labels`.
   */
  enter(token: InviteToken, labels: NodeLabels): Promise<boolean>
  /** Applies the constraints of this node's invite to its configured labels. Throws if they conflict. */
  bound(configured: NodeLabels, defaults: NodeLabels): NodeLabels
  /** Applies a policy. True if it was new. */
  acceptPolicy(bytes: Uint8Array): Promise<boolean>
  /** Applies a revocation. Returns the revoked node's id, or undefined if the revocation was already known. */
  acceptRevocation(bytes: Uint8Array): Promise<NodeId | undefined>
  /** Records that a node is a member, so that it is still admitted after its invite expires. */
  remember(node: NodeId): void
  /** Reports that this host was given an invite token that has expired according to the host's clock. */
  tokenExpired(): void
  /** Signs a statement as this node. */
  sign<T>(kind: StatementKind<T>, body: T): Statement<T>
}

export interface TrustInit {
  readonly key: KeyPair
  readonly store: TrustStore
  readonly membership: StoredMembership | undefined
  readonly revocations: readonly Uint8Array[]
  readonly now: () => Millis
  /** Whether the node was admitted before. If so, its certificate stays valid even after the invite expires. */
  readonly known: (node: NodeId) => boolean
  /** True if this node has not met any member since the daemon started. */
  readonly alone: () => boolean
  /** True if this node has never met a member, even before the daemon last started. */
  readonly isNewcomer?: () => boolean
  readonly inviteStatus?: InviteRegistry['status']
  /** Called when a node is admitted with an invite. On return, `inviteStatus` must already report the invite's use. */
  readonly onUse?: (use: InviteFact) => void
  readonly remember?: (node: NodeId) => void
  readonly onChange: () => void
  /**
   * Called when an unknown peer is refused because its invite is no longer valid. The peer may have joined earlier
   * without this node's knowledge, so the callback can sync the list of past members.
   */
  readonly onUnknown?: () => void
  /** Called when a member refuses this node. */
  readonly onRefused?: (peer: NodeId, rejection: Rejection) => void
}

const INVITE_PROBLEMS = {
  expired: 'the invite has expired',
  'invite-revoked': 'the invite was revoked',
  'invite-used': 'another host has used the invite',
} as const

export function createTrust(init: TrustInit): Trust {
  const { key, store, now, known, alone, onChange, inviteStatus = () => 'open' } = init
  const self = nodeIdOf(key.publicKey)
  let certificate: Uint8Array | undefined
  let authority: Authority | undefined
  if (init.membership !== undefined) {
    authority = init.revocations.reduce(withStoredRevocation, authorityFrom(init.membership.chain))
    certificate = init.membership.certificate
  }

  // Changes are serialized, so that each starts from what the previous one saved.
  const inTurn = createSerialQueue()

  const demand = (): Authority => {
    if (authority === undefined) {
      throw new FleetError(
        'unclaimed',
        'this daemon belongs to no fleet yet; make one with "fleetctl init" or join one with "fleetctl join TOKEN"',
      )
    }
    return authority
  }
  const own = (): Admitted => checkCertificate(demand(), certificate!, now())
  /** Returns the invite that this node joined with. Unlike `own`, it does not throw if this node was revoked. */
  const ownInvite = (): Statement<Invite> => openInviteUse(demand(), certificate!).invite
  let wasRefused = false

  const recordUse = ({ certificate: statement, invite }: Admitted): void =>
    init.onUse?.({ kind: 'use', statement, invite })

  function refusalOf({ node, invite, fresh }: Admitted, dialled: boolean): keyof typeof INVITE_PROBLEMS | undefined {
    const status = inviteStatus(invite.id, node)
    if (status === 'holder' || known(node)) return undefined
    if (status !== 'open') return `invite-${status}`
    // Refuse a peer that used the same single-use invite as this node. The two hosts may connect to each other before
    // either has reached a member that records the use.
    if (invite.body.once === true && invite.id === ownInvite().id) return 'invite-used'
    // A node that knows no members yet accepts an expired invite from a peer that it dialled, because the invites of
    // long-standing members have expired. On an inbound connection, an expired invite is refused, because the peer
    // could be an attacker with an old invite.
    return fresh || (dialled && alone()) ? undefined : 'expired'
  }

  /** Whether `offered` should replace this node's certificate. Throws if the offered invite is revoked or used up. */
  function isRenewal(offered: Admitted): boolean {
    const { fresh, invite } = own()
    const isNeeded = !fresh || wasRefused || init.isNewcomer?.() === true
    if (!isNeeded || !offered.fresh || offered.invite.id === invite.id) return false
    const status = inviteStatus(offered.invite.id, self)
    if (status === 'open' || status === 'holder') return true
    throw new FleetError('unauthorized', `${INVITE_PROBLEMS[`invite-${status}`]}; ask for a new one: fleetctl invite`)
  }

  return {
    self,
    authority: () => authority,
    demand,
    credentials: () =>
      authority === undefined || certificate === undefined ? undefined : { fleet: authority.fleet, certificate },

    judge(node, shown, dialled) {
      if (authority === undefined) return { admitted: false, reason: 'this daemon belongs to no fleet yet' }
      try {
        const admitted = checkCertificate(authority, shown, now())
        if (admitted.node !== node)
          return {
            admitted: false,
            refusal: 'invalid',
            reason: 'the peer presented a certificate that belongs to a different node',
          }
        const refusal = refusalOf(admitted, dialled)
        if (refusal === undefined) {
          recordUse(admitted)
          return { admitted: true }
        }
        init.onUnknown?.()
        const reason = `${INVITE_PROBLEMS[refusal]}, and the peer is not a known member`
        return { admitted: false, refusal, reason, ...(refusal === 'expired' ? { clock: now() } : {}) }
      } catch (error) {
        const refusal = authority.revoked.has(node) ? 'revoked' : 'invalid'
        return { admitted: false, refusal, reason: toFleetError(error).message }
      }
    },

    refusedBy(peer, reason, clock) {
      const invite = ownInvite()
      const rejection = reason === 'expired' && clock !== undefined ? explainExpiry(invite, now(), clock) : { reason }
      // A connection that closes without a reason may simply have broken. Report it as a refusal only if this node has
      // met no member since it started.
      if (reason === 'unexplained' && !alone()) return rejection
      // Ignore an `invite-used` refusal if the single-use invite is on record as used by this node. The refusing peer
      // must have joined with the same token later.
      if (reason === 'invite-used' && inviteStatus(invite.id, self) === 'holder') return rejection
      wasRefused = true
      init.onRefused?.(peer, rejection)
      return rejection
    },
    tokenExpired: () => init.onRefused?.(self, { reason: 'token-expired' }),
    remember: node => init.remember?.(node),

    enter: (token, labels) =>
      inTurn(async () => {
        const made = certify(token, self, now())
        if (authority !== undefined && authority.fleet === token.fleet) {
          const offered = checkCertificate(authority, made.bytes, now())
          if (!isRenewal(offered)) return false
          assertWithinInvite(labels, token.invite.body)
          await store.saveMembership({ chain: authority.chain.map(({ bytes }) => bytes), certificate: made.bytes })
          certificate = made.bytes
          wasRefused = false
          // Peers normally record an invite's use when they check a node's certificate. Those already connected will
          // not check the new certificate, so record the use here.
          if (!alone()) recordUse(offered)
          onChange()
          return true
        }
        if (authority !== undefined)
          throw new FleetError(
            'refused',
            `this daemon is a member of fleet ${short(authority.fleet)}, but the token is for fleet ${short(token.fleet)}; to change fleets, restart it with an empty data directory, and first move data/ elsewhere if you need the apps' data`,
          )
        const joined = authorityFrom(token.chain)
        await store.saveMembership({ chain: token.chain, certificate: made.bytes })
        authority = joined
        certificate = made.bytes
        onChange()
        return true
      }),

    bound: (configured, defaults) => applyInviteLabels(own().invite.body, configured, defaults),

    acceptPolicy: bytes =>
      inTurn(async () => {
        const before = demand()
        const after = withPolicy(before, bytes)
        if (after === before) return false
        await store.saveMembership({ chain: after.chain.map(policy => policy.bytes), certificate: certificate! })
        authority = after
        onChange()
        return true
      }),

    acceptRevocation: bytes =>
      inTurn(async () => {
        const before = demand()
        const after = withRevocation(before, bytes)
        if (after === before) return undefined
        await store.saveRevocations([bytes])
        authority = after
        onChange()
        return [...after.revoked.keys()].find(node => !before.revoked.has(node))
      }),

    sign: (kind, body) => sign(kind, demand().fleet, now(), body, [key]),
  }
}

/** Combines the configured labels with the invite's. Throws `unauthorized` if they conflict. */
export function applyInviteLabels(invite: Invite, configured: NodeLabels, defaults: NodeLabels): NodeLabels {
  const pick = <K extends 'class' | 'group' | 'zone'>(field: K): NodeLabels[K] =>
    configured[field] === defaults[field]
      ? ((invite[field] as NodeLabels[K] | undefined) ?? configured[field])
      : configured[field]
  const labels: NodeLabels = {
    class: pick('class'),
    group: pick('group'),
    zone: pick('zone'),
    tags: { ...configured.tags, ...invite.tags },
  }
  assertWithinInvite(labels, invite)
  return labels
}

const short = (fleet: FleetId): string => fleet.slice(0, 12)
