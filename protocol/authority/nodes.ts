import { AUDIT_HEAD, type AuditHead } from '../audit/head.ts'
import { FleetError } from '../errors.ts'
import type { Millis, NodeId } from '../identity/ids.ts'
import type { Invite } from '../statements/admission.ts'
import { EVENT, type FleetEvent } from '../statements/event.ts'
import { LAUNCH, LAUNCH_CLAIM } from '../statements/launch.ts'
import {
  DISMISSAL,
  type Dismissal,
  HEALTH_REPORT,
  type HealthReport,
  type NodeRecord,
  RECORD,
  SUSPICION,
  type Suspicion,
} from '../statements/member.ts'
import { PUSH, type Push } from '../statements/push.ts'
import { ANSWER, type Answer, QUERY, type Query } from '../statements/query.ts'
import { nodeSigner, open, type Statement, type StatementKind } from '../statements/statement.ts'
import { extendedTagsOf } from '../statements/tags.ts'
import { assertMayPush, assertWithinInvite, checkCertificate } from './authority.ts'
import { assertNotFromTheFuture, assertNotRevoked, assertSelfSigned } from './checks.ts'
import type { Authority } from './types.ts'

/** Verifies a node's record: self-signed, with a valid certificate, and within the limits of its invite. */
export function openRecord(authority: Authority, bytes: Uint8Array, now: Millis): Statement<NodeRecord> {
  const record = open(RECORD, authority.fleet, bytes)
  assertSelfSigned(record, record.body.node)
  const { node, invite } = checkCertificate(authority, record.body.certificate, now)
  if (node !== record.body.node)
    throw new FleetError('unauthorized', "the member record is invalid: it contains a different node's certificate")
  const body = withUnreadTags(record.body, invite.body)
  assertWithinInvite(body, invite.body)
  if (body.replaces !== undefined) assertLaunched(authority, node, body.replaces)
  return body === record.body ? record : { ...record, body }
}

/**
 * Adds the invite's extended tags, such as `aws:zone`, to a record from fleetd 0.1, which cannot parse them. Such a
 * record is recognized by having no `features`.
 */
function withUnreadTags(record: NodeRecord, invite: Invite): NodeRecord {
  if (record.features !== undefined) return record
  const unread = extendedTagsOf(invite.tags)
  return Object.keys(unread).length === 0 ? record : { ...record, tags: { ...unread, ...record.tags } }
}

/** Throws `unauthorized` unless the node being replaced signed a request to launch `node` as its replacement. */
function assertLaunched(
  { fleet }: Authority,
  node: NodeId,
  { node: replaced, host, claim: bytes }: NonNullable<NodeRecord['replaces']>,
): void {
  const claim = open(LAUNCH_CLAIM, fleet, bytes)
  const launch = open(LAUNCH, fleet, claim.body.launch)
  assertSelfSigned(launch, launch.body.node)
  if (
    claim.body.node !== node ||
    claim.signers.length !== 1 ||
    claim.signers[0] !== launch.body.key ||
    launch.body.node !== replaced ||
    launch.body.host !== host
  )
    throw new FleetError(
      'unauthorized',
      `node ${node} claims to replace ${replaced}, which did not request that replacement`,
    )
}

/** Verifies a statement that a node signed about itself, and that the node is not revoked. */
function openOwn<T extends { readonly node: NodeId }>(
  kind: StatementKind<T>,
  authority: Authority,
  bytes: Uint8Array,
): Statement<T> {
  const statement = open(kind, authority.fleet, bytes)
  assertSelfSigned(statement, statement.body.node)
  assertNotRevoked(authority, statement.body.node)
  return statement
}

function openTimely<T extends { readonly node: NodeId }>(
  kind: StatementKind<T>,
  authority: Authority,
  bytes: Uint8Array,
  now: Millis,
): Statement<T> {
  const statement = openOwn(kind, authority, bytes)
  assertNotFromTheFuture(statement, now)
  return statement
}

// The timestamps of records, health reports and suspicions are not checked, since these statements are ordered by
// (epoch, seq). A timestamp check would prevent a node with a fast clock from ever refuting a suspicion.
export const openHealthReport = (authority: Authority, bytes: Uint8Array): Statement<HealthReport> =>
  openOwn(HEALTH_REPORT, authority, bytes)

/** Verifies a suspicion, but leaves it to membership to check that the signer is one of the subject's observers. */
export function openSuspicion(authority: Authority, bytes: Uint8Array): Statement<Suspicion> {
  const suspicion = open(SUSPICION, authority.fleet, bytes)
  assertNotRevoked(authority, nodeSigner(suspicion))
  return suspicion
}

/**
 * Verifies that a user event is signed by the node that fired it. The timestamp is not checked, since events are
 * ordered by seq. Rejecting a bad timestamp here would also lose an event that the firing node has already accepted.
 */
export const openEvent = (authority: Authority, bytes: Uint8Array): Statement<FleetEvent> =>
  openOwn(EVENT, authority, bytes)

/**
 * Verifies a dismissal, which an operator or an unrevoked node must have signed. The membership state machine decides
 * whether it takes effect.
 */
export function openDismissal(authority: Authority, bytes: Uint8Array, now: Millis): Statement<Dismissal> {
  const dismissal = open(DISMISSAL, authority.fleet, bytes)
  const byOperator = dismissal.signers.some(key => authority.policy.operators.includes(key))
  if (!byOperator) assertNotRevoked(authority, nodeSigner(dismissal))
  assertNotFromTheFuture(dismissal, now)
  return dismissal
}

/** Verifies a query's signature. The caller must check that the signer is a known member. */
export const openQuery = (authority: Authority, bytes: Uint8Array, now: Millis): Statement<Query> =>
  openTimely(QUERY, authority, bytes, now)

/** Verifies an answer to a query, which the answering node must have signed. */
export const openAnswer = (authority: Authority, bytes: Uint8Array, now: Millis): Statement<Answer> =>
  openTimely(ANSWER, authority, bytes, now)

/**
 * Verifies a signed head of a node's audit log. Those of revoked nodes are accepted too, so that their logs stay
 * verifiable.
 */
export function openAuditHead(authority: Authority, bytes: Uint8Array, now: Millis): Statement<AuditHead> {
  const head = open(AUDIT_HEAD, authority.fleet, bytes)
  assertSelfSigned(head, head.body.node)
  assertNotFromTheFuture(head, now)
  return head
}

/**
 * Verifies a registry push. It must be signed by the node that received the push, even if that node has since left. Any
 * member may accept pushes, unless the policy restricts them to publishers.
 */
export function openPush(authority: Authority, bytes: Uint8Array, now: Millis): Statement<Push> {
  const push = open(PUSH, authority.fleet, bytes)
  assertSelfSigned(push, push.body.node)
  const { node } = checkCertificate(authority, push.body.certificate, now)
  if (node !== push.body.node)
    throw new FleetError(
      'unauthorized',
      "the registry push record is invalid: it contains a different node's certificate",
    )
  assertMayPush(authority, node)
  assertNotFromTheFuture({ ...push, clock: push.body.at }, now)
  return push
}
