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
   * The group that the node says it is in. This must be the secret's group, so that every host with the secret appears
   * in that group's member list. A match alone does not grant access.
   */
  readonly claims: string | undefined
}

export type MayHold = (statement: Statement<Secret>) => boolean

/** The group whose secrets a host's invite grants it. Throws if its certificate is invalid or revoked. */
export function invitedGroupOf(
  authority: Authority,
  { node, certificate }: Omit<Applicant, 'claims'>,
  now: Millis,
): string | undefined {
  const certified = checkCertificate(authority, certificate, now)
  const { group: boundTo, secretsOf = boundTo } = certified.invite.body
  return certified.node === node ? secretsOf : undefined
}

/**
 * Returns a predicate for whether a host may hold a secret. Both sender and receiver check this before a value is
 * transferred. Throws if the host's certificate is invalid or revoked.
 */
export function admissionOf(authority: Authority, applicant: Applicant, now: Millis): MayHold {
  const { node, claims } = applicant
  const invitedTo = invitedGroupOf(authority, applicant, now)
  return ({ body: { group, hosts, payload } }) =>
    // Any host may store the record of a secret's removal, which contains no secret value. The record can then reach
    // hosts that only an earlier version of the secret listed in `hosts`.
    payload === null || (claims === group && (invitedTo === group || hosts.includes(node)))
}
