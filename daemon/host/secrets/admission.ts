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
  /** The group that the node claims. Required, so that every holder is visible in the group, but never sufficient. */
  readonly claims: string | undefined
}

export type MayHold = (statement: Statement<Secret>) => boolean

/**
 * Decides which secrets a host may hold. Sender and receiver both ask this before a value moves. Throws for a
 * certificate that is invalid or revoked.
 */
export function admissionOf(authority: Authority, { node, certificate, claims }: Applicant, now: Millis): MayHold {
  const certified = checkCertificate(authority, certificate, now)
  const boundTo = certified.node === node ? certified.invite.body.group : undefined
  return ({ body: { group, hosts, payload } }) =>
    // A removal holds nothing secret, and has to reach the extra hosts of every earlier version.
    payload === null || (claims === group && (boundTo === group || hosts.includes(node)))
}
