import * as z from 'zod'
import type { Millis, Plan, Statement } from '../../protocol/index.ts'
import { check, decode, encode, FleetError, fields, issueText, LIMITS, PHASES } from '../../protocol/index.ts'
import { MAX_HISTORY, MAX_OLDER } from './history.ts'
import { type LedgerAction, type LedgerValue, REFUSALS, type Refusal } from './value.ts'

/** Orders proposals within one epoch: by round, then by proposer. Round 0 is the value that the epoch was installed with. */
export interface Ballot {
  readonly round: number
  readonly node: string
}

export const ZERO_BALLOT: Ballot = { round: 0, node: '' }
export const compareBallots = (a: Ballot, b: Ballot): number =>
  a.round - b.round || (a.node < b.node ? -1 : a.node > b.node ? 1 : 0)

/** What a proposer asks of a voter. */
export type VoterRequest =
  | { readonly type: 'read'; readonly group: string; readonly epoch: number }
  | { readonly type: 'prepare'; readonly group: string; readonly epoch: number; readonly ballot: Ballot }
  | {
      readonly type: 'accept'
      readonly group: string
      readonly epoch: number
      readonly ballot: Ballot
      readonly value: LedgerValue
      /** The transition that produced the value; null when an existing value is rewritten. */
      readonly change: { readonly from: LedgerValue; readonly action: LedgerAction } | null
      /** The plan that the change needs. Sent only after the voter replies `need-plan`. */
      readonly plan: Statement<Plan> | null
    }
  /** Opens an epoch at a voter, with its first value. */
  | { readonly type: 'install'; readonly group: string; readonly first: LedgerValue }

export type VoterReply =
  | { readonly type: 'state'; readonly ballot: Ballot; readonly value: LedgerValue }
  | { readonly type: 'promised'; readonly accepted: Ballot; readonly value: LedgerValue }
  | { readonly type: 'accepted' }
  | { readonly type: 'installed' }
  /** The voter has promised a higher ballot. */
  | { readonly type: 'rejected'; readonly promised: Ballot }
  /** This voter is in a later epoch, which began with this value. */
  | { readonly type: 'moved'; readonly first: LedgerValue }
  /** This voter has not been installed in that epoch. */
  | { readonly type: 'not-installed' }
  | { readonly type: 'need-plan' }
  /** The reducer refuses the action or computes a different value. */
  | { readonly type: 'illegal'; readonly reason: string }

/** The result of a proposal or read. Also sent to a host whose proposal a voter made for it. */
export type ProposerOutcome =
  | { readonly type: 'committed'; readonly value: LedgerValue }
  | { readonly type: 'refused'; readonly refusal: Refusal; readonly value: LedgerValue }
  | { readonly type: 'no-quorum'; readonly reason: string }

const { counter: count, digest, label, nodeId: node, reason: text, time } = fields
// Copy into a plain Uint8Array: decoding yields a Buffer, which is not deeply equal to the reducer's output.
const bits = z
  .custom<Uint8Array>(value => value instanceof Uint8Array && value.byteLength <= LIMITS.roster / 8)
  .transform(value => Uint8Array.from(value))
/** The most layers that a group can ever have had plans for. */
const MAX_TARGETS = 256
const voters = z.array(node).min(1).max(7)
const kind = z.enum(['replace', 'revert', 'renew', 'reboot', 'drain', 'recover'])
const holder = z.string().min(1).max(LIMITS.name)
const permit = z.object({
  token: count,
  node,
  zone: label,
  kind,
  generation: count,
  since: time,
  holder: holder.optional(),
  seat: node.optional(),
})

const phase = z.enum(PHASES)
const past = z.object({
  generation: count,
  plan: digest,
  layer: label,
  image: digest,
  version: z.string().max(2 * LIMITS.name),
  since: time,
  end: z.object({ phase, reason: text, ok: count, failed: count, at: time }).nullable(),
})

/** The defaults let values from before waves, soaks and history still decode. */
const valueSchema: z.ZodType<LedgerValue> = z.object({
  group: label,
  version: count,
  epoch: count,
  voters,
  successors: voters.nullable(),
  generation: count,
  plan: digest.nullable(),
  phase,
  resumeTo: z.enum(['canary', 'rolling', 'soaking', 'reversing']).nullable(),
  local: z.boolean().default(false),
  wave: count.default(0),
  soakUntil: time.default(0 as Millis),
  reason: text,
  nextToken: count,
  permits: z.array(permit).max(LIMITS.roster),
  ok: bits,
  failed: bits,
  writtenOff: bits,
  targets: fields.recordOf(label, digest, MAX_TARGETS),
  denied: z.array(digest).max(64),
  fenced: z.array(node).max(256),
  history: z.array(past).max(MAX_HISTORY).default([]),
  older: z
    .array(z.object({ generation: count, plan: digest, layer: label, image: digest, phase }))
    .max(MAX_OLDER)
    .optional(),
  progressAt: time,
})

const reason = { reason: text, now: time }
const seat = node.optional()
const meant = z.object({ generation: count, wave: count }).optional()
const ordered = <T extends string>(type: T) => z.object({ type: z.literal(type), ...reason, meant })
const actionSchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('start'), plan: z.custom<Uint8Array>(value => value instanceof Uint8Array), now: time }),
  z.object({
    type: z.literal('grant'),
    node,
    zone: label,
    unavailable: z.array(z.object({ node, zone: label })).max(LIMITS.roster),
    converge: label.optional(),
    failing: z.literal(true).optional(),
    renew: z.literal(true).optional(),
    reboot: holder.optional(),
    drain: z.literal(true).optional(),
    seat,
    now: time,
  }),
  z.object({
    type: z.literal('release'),
    node,
    token: count,
    outcome: z.enum(['ok', 'rolledback', 'skipped']),
    reason: text,
    now: time,
  }),
  z.object({ type: z.literal('already'), node, seat, generation: count, image: digest, now: time }),
  z.object({ type: z.literal('unwell'), node, seat, generation: count, ...reason }),
  z.object({ type: z.literal('skip'), nodes: z.array(node).max(LIMITS.roster), generation: count, now: time }),
  z.object({ type: z.literal('soaked'), now: time }),
  z.object({ type: z.literal('stall'), ...reason }),
  ordered('pause'),
  ordered('resume'),
  ordered('promote'),
  ordered('abort'),
  ordered('undo'),
  z.object({ type: z.literal('write-off'), node, ...reason }),
  z.object({ type: z.literal('reconfigure'), voters, of: count.optional() }),
])

/**
 * Whether the reducer of fleetd 0.1 would misread the action. It then travels in a field that 0.1 does not know. A 0.1
 * voter takes the result for a value that is written again, which it stores unchecked, and declines to propose it.
 */
export const isExtended = (action: LedgerAction): boolean =>
  action.type === 'skip' || (action.type === 'grant' && (action.converge !== undefined || action.failing === true))

/**
 * Actions that need no operator, which hosts forward to one voter to propose. Drain and reboot grants are excluded:
 * unlike a layer, the host does not confirm them with a quorum read. Releases are excluded because their reply must
 * arrive before the reply to the next request.
 */
const delegatedTypes = ['grant', 'already', 'unwell', 'soaked', 'stall'] as const
export type DelegatedAction = Extract<LedgerAction, { type: (typeof delegatedTypes)[number] }>
export const isDelegated = (action: LedgerAction): action is DelegatedAction =>
  (delegatedTypes as readonly string[]).includes(action.type) &&
  !(action.type === 'grant' && (action.drain === true || action.reboot !== undefined))
const delegatedSchema = actionSchema.refine(action => isDelegated(action as LedgerAction))
const proposalSchema = z.union([
  z.object({ group: label, action: delegatedSchema }),
  z
    .object({ group: label, extended: delegatedSchema })
    .transform(({ group, extended }) => ({ group, action: extended })),
])
const outcomeSchema: z.ZodType<ProposerOutcome> = z.discriminatedUnion('type', [
  z.object({ type: z.literal('committed'), value: valueSchema }),
  z.object({
    type: z.literal('refused'),
    refusal: z.object({ refused: z.enum(REFUSALS), reason: text }),
    value: valueSchema,
  }),
  // Truncated instead of rejected: the reason includes every voter's error and has no bound.
  z.object({ type: z.literal('no-quorum'), reason: z.string().transform(said => said.slice(0, 1_024)) }),
])

const ballot = z.object({ round: count, node: z.string().max(64) })
const head = { group: label, epoch: count }
const planBytes = z.custom<Uint8Array>(value => value instanceof Uint8Array)
const changeSchema = z.object({ from: valueSchema, action: actionSchema })
const requestSchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('read'), ...head }),
  z.object({ type: z.literal('prepare'), ...head, ballot }),
  z.object({
    type: z.literal('accept'),
    ...head,
    ballot,
    value: valueSchema,
    change: changeSchema.nullable(),
    extended: changeSchema.optional(),
    plan: planBytes.nullable(),
  }),
  z.object({ type: z.literal('install'), group: label, first: valueSchema }),
])
const replySchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('state'), ballot, value: valueSchema }),
  z.object({ type: z.literal('promised'), accepted: ballot, value: valueSchema }),
  z.object({ type: z.literal('accepted') }),
  z.object({ type: z.literal('installed') }),
  z.object({ type: z.literal('rejected'), promised: ballot }),
  z.object({ type: z.literal('moved'), first: valueSchema }),
  z.object({ type: z.literal('not-installed') }),
  z.object({ type: z.literal('need-plan') }),
  z.object({ type: z.literal('illegal'), reason: text }),
])

export const encodeValue = (value: LedgerValue): Uint8Array => encode(value)
export const decodeValue = (bytes: Uint8Array): LedgerValue => parse(valueSchema, bytes, LIMITS.ledgerValue)

export function encodeRequest(request: VoterRequest): Uint8Array {
  if (request.type !== 'accept') return encode(request)
  const { change, plan } = request
  if (change !== null && isExtended(change.action))
    return encode({ ...request, change: null, extended: change, plan: plan?.bytes ?? null })
  const action = change?.action.type === 'start' ? { ...change.action, plan: change.action.plan.bytes } : change?.action
  return encode({
    ...request,
    change: change === null ? null : { from: change.from, action },
    plan: plan?.bytes ?? null,
  })
}

/** Throws `corrupt` or `too-large` on an invalid request. `open` decodes each embedded plan and may throw too. */
export function decodeRequest(bytes: Uint8Array, open: (plan: Uint8Array) => Statement<Plan>): VoterRequest {
  const raw = parse(requestSchema, bytes, LIMITS.rpcMessage)
  if (raw.type !== 'accept') return raw
  const { extended, plan, ...accept } = raw
  const change = extended ?? accept.change
  const action: LedgerAction | undefined =
    change?.action.type === 'start' ? { ...change.action, plan: open(change.action.plan) } : change?.action
  return {
    ...accept,
    change: change === null || action === undefined ? null : { from: change.from, action },
    plan: plan === null ? null : open(plan),
  }
}

export const encodeProposal = (group: string, action: DelegatedAction): Uint8Array =>
  encode(isExtended(action) ? { group, extended: action } : { group, action })
/** Throws `corrupt` or `too-large` on an invalid proposal, or on an action that may not be forwarded. */
export const decodeProposal = (bytes: Uint8Array): { readonly group: string; readonly action: DelegatedAction } => {
  const { group, action } = parse(proposalSchema, bytes, LIMITS.rpcMessage)
  return { group, action: action as DelegatedAction }
}
export const encodeOutcome = (outcome: ProposerOutcome): Uint8Array => encode(outcome)
export const decodeOutcome = (bytes: Uint8Array): ProposerOutcome => parse(outcomeSchema, bytes, LIMITS.rpcMessage)

export const encodeReply = (reply: VoterReply): Uint8Array => encode(reply)
export const decodeReply = (bytes: Uint8Array): VoterReply => parse(replySchema, bytes, LIMITS.rpcMessage)

function parse<T>(schema: z.ZodType<T>, bytes: Uint8Array, maxBytes: number): T {
  const parsed = check(schema, decode(bytes, maxBytes))
  if (!parsed.success) throw new FleetError('corrupt', `invalid ledger message: ${issueText(parsed.objection)}`)
  return parsed.data
}
