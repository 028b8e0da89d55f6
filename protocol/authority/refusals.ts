import { LIMITS } from '../limits.ts'

/**
 * The reasons that a member sends for refusing to admit a node. Only a code is sent, so peers cannot inject log text.
 */
export const SENT_REFUSALS = ['revoked', 'expired', 'invalid', 'invite-revoked', 'invite-used'] as const
/**
 * All refusal reasons, including those that the refused host infers itself. `unexplained` means that the member closed
 * the connection after receiving the certificate.
 */
export const REFUSALS = [...SENT_REFUSALS, 'unexplained', 'token-expired', 'own-clock', 'member-clock'] as const
export type Refusal = (typeof REFUSALS)[number]

/** Why a host was refused admission. `aheadMs` is how far the member's clock is ahead of the host's, if relevant. */
export interface Rejection {
  readonly reason: Refusal
  readonly aheadMs?: number | undefined
}

/** The clock difference above which a clock is reported as wrong. A smaller difference may be just network delay. */
const CLOCK_TOLERANCE_MS = 5_000

const JOIN_AGAIN = 'run "fleetctl invite" on a member, and "fleetctl join TOKEN" on this host'

/** The cause and remedy shown on the refused host for each refusal reason. */
const REFUSAL_TEXTS: Readonly<Record<Refusal, { readonly cause: string; readonly remedy: string }>> = {
  revoked: {
    cause: 'an operator has revoked this node',
    remedy: 'stop fleetd, empty its data directory except for data/, and join with a new invite',
  },
  expired: {
    cause:
      "this node's invite has expired or its signer was removed, and the contacted member has no record of this node",
    remedy: JOIN_AGAIN,
  },
  'invite-revoked': { cause: "an operator has revoked this node's invite", remedy: JOIN_AGAIN },
  'invite-used': {
    cause: "this node's invite is single-use, and a different host has already used it",
    remedy: JOIN_AGAIN,
  },
  'token-expired': {
    cause: "the invite has expired, according to this host's clock",
    remedy: `if "date" shows the wrong time here, correct the clock and join again; otherwise ${JOIN_AGAIN}`,
  },
  'own-clock': {
    cause:
      "the member that this host contacted considers the invite expired, and this host's clock is wrong: it shows a time before the invite was created",
    remedy: `correct this host's clock (timedatectl set-ntp true); then ${JOIN_AGAIN}`,
  },
  'member-clock': {
    cause: 'the remote member considers the invite expired, but this host does not, so one of the two clocks is wrong',
    remedy: `compare "date" on both hosts and correct the wrong clock (timedatectl set-ntp true); if this host's clock was wrong, ${JOIN_AGAIN}`,
  },
  invalid: {
    cause: "the member cannot verify this node's certificate; its policy may be too old to list the invite's signer",
    remedy: 'compare "fleetctl policy show" on both hosts, and join through a member that has the newest policy',
  },
  unexplained: {
    cause:
      "the member closed the connection after receiving this node's certificate; fleetd 0.1 does this if the node is revoked or its invite has expired",
    remedy: `unless this node was revoked, ${JOIN_AGAIN}`,
  },
}

export function describeRejection({ reason, aheadMs }: Rejection): { cause: string; remedy: string } {
  const { cause, remedy } = REFUSAL_TEXTS[reason]
  return { cause: aheadMs === undefined ? cause : `${cause} (the member's is ${roughly(aheadMs)} ahead)`, remedy }
}

function roughly(ms: number): string {
  const minutes = ms / 60_000
  if (minutes < 2) return `${Math.round(ms / 1000)} seconds`
  if (minutes < 120) return `${Math.round(minutes)} minutes`
  return minutes < 48 * 60 ? `${Math.round(minutes / 60)} hours` : `${Math.round(minutes / (24 * 60))} days`
}

/**
 * Decides whether an `expired` refusal is due to an expired invite or a wrong clock. The invite's signing time is the
 * only independent reference. It can prove that this host's clock is behind, but not that the refusing member's clock
 * is ahead.
 */
export function explainExpiry(
  invite: { readonly clock: number; readonly body: { readonly expires: number } },
  ownClock: number,
  memberClock: number,
): Rejection {
  const { expires } = invite.body
  const aheadMs = memberClock - ownClock
  if (ownClock > expires || memberClock <= expires || aheadMs <= CLOCK_TOLERANCE_MS) return { reason: 'expired' }
  return { reason: ownClock < invite.clock - LIMITS.clockSkew ? 'own-clock' : 'member-clock', aheadMs }
}
