import {
  type Authority,
  checkCertificate,
  type Millis,
  type NodeId,
  type Secret,
  type Statement,
} from '../../../protocol/index.ts'

export interface Applicant {
  /** The node id that the connection authenticated. */
  readonly node: NodeId
  readonly certificate: Uint8Array
  /**
   * The group that the node claims to be in. Access to a secret requires a matching claim, so that every holder appears
   * in the group's member list. The claim alone is not enough to grant access.
   */
  readonly claims: string | undefined
}

export type MayHold = (statement: Statement<Secret>) => boolean

/**
 * Returns a predicate for whether a host may hold a secret. Both sender and receiver check this before a value is
 * transferred. Throws if the host's certificate is invalid or revoked.
 */
export function admissionOf(authority: Authority, { node, certificate, claims }: Applicant, now: Millis): MayHold {
  const certified = checkCertificate(authority, certificate, now)
  const boundTo = certified.node === node ? certified.invite.body.group : undefined
  return ({ body: { group, hosts, payload } }) =>
    // Any host may hold a removal, because it contains no secret value. This lets it reach hosts that an earlier
    // version of the secret listed in `hosts`, but the latest version does not.
    payload === null || (claims === group && (boundTo === group || hosts.includes(node)))
}
