/**
 * Why a member does not admit a node of its fleet. Only the code travels, so a peer cannot put text into a log.
 * `unexplained` is never sent: it stands for a member that hung up on seeing the certificate.
 */
export const REFUSALS = ['revoked', 'expired', 'invalid', 'unexplained'] as const
export type Refusal = (typeof REFUSALS)[number]

const JOIN_AGAIN = 'run "fleetctl invite" on a member, and "fleetctl join TOKEN" on this host'

/** Each refusal in words, for the host that was refused. */
export const REFUSAL_TEXTS: Readonly<Record<Refusal, { readonly cause: string; readonly remedy: string }>> = {
  revoked: {
    cause: 'an operator has revoked this node',
    remedy: 'stop fleetd, empty its data directory and join with a new invite',
  },
  expired: {
    cause: "this node's invite has expired or its signer was removed, and the member has no record of this node",
    remedy: JOIN_AGAIN,
  },
  invalid: {
    cause: "the member cannot verify this node's certificate, and may lack the policy that names the invite's signer",
    remedy: 'compare "fleetctl policy show" on both hosts, and join through a member that has the newest policy',
  },
  unexplained: {
    cause:
      "the member hung up on seeing this node's certificate, as fleetd 0.1 does if the node is revoked or its invite has expired",
    remedy: `unless this node was revoked, ${JOIN_AGAIN}`,
  },
}
