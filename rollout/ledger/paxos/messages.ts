import * as z from 'zod'
import type { Plan, Statement } from '../../../protocol/index.ts'
import {
  BASE_ID_BYTES,
  check,
  decode,
  encode,
  FleetError,
  fields,
  issueText,
  LIMITS,
  runResultSchema,
  settings,
} from '../../../protocol/index.ts'
import { isExtended, isForwardableToAll } from '../legacy/actions.ts'
import { type LedgerAction, type LedgerValue, REFUSALS, type Refusal, UNHEALTHY } from '../state/value.ts'
import {
  appNames,
  assignment,
  dataRecord,
  failedOn,
  holder,
  placed,
  planSummaries,
  requires,
  schedule,
  valueSchema,
  voters,
} from '../state/value-schema.ts'
import { type Change, MAX_BATCH } from './batch.ts'

/** Orders proposals within one epoch: by round, then by proposer. Round 0 is reserved for the epoch's initial value. */
export interface Ballot {
  readonly round: number
  readonly node: string
}

export const ZERO_BALLOT: Ballot = { round: 0, node: '' }
export const compareBallots = (a: Ballot, b: Ballot): number =>
  a.round - b.round || (a.node < b.node ? -1 : a.node > b.node ? 1 : 0)
export const nextBallot = ({ round, node }: Ballot): Ballot => ({ round: round + 1, node })

/** A request from a proposer to a voter. */
export type VoterRequest =
  /** A voter that is catching up sets `peek`. The receiver then answers at once, even if it is catching up too. */
  | { readonly type: 'read'; readonly group: string; readonly epoch: number; readonly peek?: true | undefined }
  | { readonly type: 'prepare'; readonly group: string; readonly epoch: number; readonly ballot: Ballot }
  | {
      readonly type: 'accept'
      readonly group: string
      readonly epoch: number
      readonly ballot: Ballot
      readonly value: LedgerValue
      /** The transition that produced the value; null when an existing value is rewritten. */
      readonly change: { readonly from: LedgerValue; readonly action: Change } | null
      /** Also asks the voter to promise `nextBallot(ballot)`, so that the next write can skip the prepare phase. */
      readonly preparesNext?: true | undefined
      /** The plan that the change needs. Sent only after the voter replies `need-plan`. */
      readonly plan: Statement<Plan> | null
    }
  /** Installs an epoch on a voter. `first` is the epoch's initial value. */
  | { readonly type: 'install'; readonly group: string; readonly first: LedgerValue }

export type VoterReply =
  /** The reply to a read. fleetd 0.1 does not send `promised`. */
  | {
      readonly type: 'state'
      readonly ballot: Ballot
      readonly value: LedgerValue
      readonly promised?: Ballot | undefined
    }
  | { readonly type: 'promised'; readonly accepted: Ballot; readonly value: LedgerValue }
  /** `promisesNext`: the voter also promised the next ballot. fleetd 0.1 and 0.2 never set it. */
  | { readonly type: 'accepted'; readonly promisesNext?: true | undefined }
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

/** The result of a proposal or read. Also the reply that a voter sends after proposing on a host's behalf. */
export type ProposerOutcome =
  | { readonly type: 'committed'; readonly value: LedgerValue }
  | { readonly type: 'refused'; readonly refusal: Refusal; readonly value: LedgerValue }
  | { readonly type: 'no-quorum'; readonly reason: string }

const { counter: count, digest, label, nodeId: node, reason: text, time } = fields
const reason = { reason: text, now: time }
const seat = node.optional()
const meant = z.object({ generation: count, wave: count }).optional()
const signed = { order: fields.bytes(LIMITS.order).optional(), signedAt: time.optional() }
const ordered = <T extends string>(type: T) => z.object({ type: z.literal(type), ...reason, ...signed, meant })
const inconclusive = z.literal(true).optional()
const ofRun = { app: label, job: settings.jobName, due: count, node, id: count, now: time }
/** The maximum duration of a job run: the longest job timeout plus the longest stop timeout. */
const MAX_RUN_MS = 2 * 86_400_000

const grantSchema = z
  .object({
    type: z.literal('grant'),
    node,
    name: label.optional(),
    zone: label,
    unavailable: fields.fastIfLong(
      z.array(z.object({ node, zone: label, apps: appNames.optional() })).max(LIMITS.roster),
    ),
    app: label.optional(),
    apps: appNames.optional(),
    cap: count.optional(),
    converge: label.optional(),
    failing: z.literal(true).optional(),
    renew: z.literal(true).optional(),
    reboot: holder.optional(),
    drain: z.literal(true).optional(),
    seat,
    now: time,
  })
  .refine(({ app, failing, seat, converge, reboot, drain }) => {
    const purposes = [app ?? failing ?? seat ?? converge, reboot, drain].filter(each => each !== undefined)
    return purposes.length <= 1 && (seat === undefined || converge === undefined)
  }, 'a permit request must have a single purpose: an update, a reboot or a drain')
const actionSchema = z.discriminatedUnion('type', [
  z.object({
    type: z.literal('start'),
    plan: z.custom<Uint8Array>(value => value instanceof Uint8Array),
    convert: planSummaries.optional(),
    supersedes: ordered('abort').optional(),
    now: time,
  }),
  z.object({
    type: z.literal('start-stack'),
    plans: z.array(fields.bytes(LIMITS.plan)).min(1).max(LIMITS.apps),
    convert: planSummaries.optional(),
    now: time,
  }),
  z.object({ type: z.literal('stack-step'), generation: count, move: z.enum(['begin', 'revert']), now: time }),
  grantSchema,
  z.object({
    type: z.literal('release'),
    node,
    token: count,
    outcome: z.enum(['ok', 'rolledback', 'skipped']),
    reason: text,
    inconclusive,
    now: time,
  }),
  z.object({ type: z.literal('already'), node, seat, generation: count, image: digest, now: time }),
  z.object({ type: z.literal(UNHEALTHY), node, seat, generation: count, inconclusive, ...reason }),
  z.object({ type: z.literal('skip'), nodes: z.array(node).max(LIMITS.roster), generation: count, now: time }),
  z.object({ type: z.literal('soaked'), generation: count.optional(), wave: count.optional(), now: time }),
  z.object({ type: z.literal('stall'), generation: count.optional(), ...reason }),
  z.object({
    type: z.literal('assign'),
    app: label,
    placement: placed.placement,
    from: assignment,
    to: assignment,
    failedOn: z.object({ from: failedOn, to: failedOn }).optional(),
  }),
  z.object({
    type: z.literal('record-data'),
    app: label,
    completed: count,
    from: dataRecord.nullable(),
    to: dataRecord,
    pins: placed.placement.unwrap().optional(),
  }),
  z.object({
    type: z.literal('move'),
    step: z.enum(['begin', 'commit', 'cancel']),
    id: count,
    apps: z.array(label).min(1).max(LIMITS.layers),
    from: node,
    to: node,
    name: label.optional(),
    failure: text.optional(),
    isFailover: z.literal(true).optional(),
    now: time,
  }),
  z.object({
    type: z.literal('lease'),
    step: z.enum(['take', 'release', 'expire']),
    app: label,
    node,
    count,
    ms: count,
  }),
  z.object({
    type: z.literal('claim'),
    ...ofRun,
    seat,
    timeout: count.max(MAX_RUN_MS),
    schedule,
    manual: z.literal(true).optional(),
  }),
  z.object({ type: z.literal('finish'), ...ofRun, ...runResultSchema.shape }),
  ordered('pause'),
  ordered('resume'),
  ordered('promote'),
  ordered('abort'),
  ordered('undo'),
  z.object({ type: z.literal('write-off'), node, ...reason, ...signed }),
  z.object({ type: z.literal('readmit'), node, ...reason, ...signed }),
  z.object({ type: z.literal('reclaim'), node, tokens: z.array(count).max(LIMITS.roster), now: time }),
  z.object({ type: z.literal('reconfigure'), voters, of: count.optional(), features: requires }),
  z.object({ type: z.literal('close-epoch'), of: count }),
])

const base = fields.bytes(BASE_ID_BYTES).optional()
const proposalSchema = z.union([
  z.object({ group: label, action: actionSchema, base }),
  z
    .object({ group: label, extended: actionSchema.nullable(), base })
    .transform(({ extended, ...rest }) => ({ ...rest, action: extended })),
])
const outcomeSchema: z.ZodType<ProposerOutcome> = z.discriminatedUnion('type', [
  z.object({ type: z.literal('committed'), value: valueSchema }),
  z.object({
    type: z.literal('refused'),
    refusal: z.object({ refused: z.enum(REFUSALS), reason: text }),
    value: valueSchema,
  }),
  // Truncate a long reason instead of rejecting it: it includes every voter's error, so its length is unbounded.
  z.object({ type: z.literal('no-quorum'), reason: z.string().transform(said => said.slice(0, 1_024)) }),
])

const ballot = z.object({ round: count, node: z.string().max(64) })
const head = { group: label, epoch: count }
const planBytes = z.custom<Uint8Array>(value => value instanceof Uint8Array)
const changeSchema = z.object({ from: valueSchema, action: actionSchema })
const requestSchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('read'), ...head, peek: z.literal(true).optional() }),
  z.object({ type: z.literal('prepare'), ...head, ballot }),
  z.object({
    type: z.literal('accept'),
    ...head,
    ballot,
    value: valueSchema,
    change: changeSchema.nullable(),
    extended: changeSchema.optional(),
    closing: changeSchema.optional(),
    batch: z.object({ from: valueSchema, actions: z.array(actionSchema).max(MAX_BATCH) }).optional(),
    preparesNext: z.literal(true).optional(),
    plan: planBytes.nullable(),
  }),
  z.object({ type: z.literal('install'), group: label, first: valueSchema }),
])
const replySchema = z.discriminatedUnion('type', [
  z.object({ type: z.literal('state'), ballot, value: valueSchema, promised: ballot.optional() }),
  z.object({ type: z.literal('promised'), accepted: ballot, value: valueSchema }),
  z.object({ type: z.literal('accepted'), promisesNext: z.literal(true).optional() }),
  z.object({ type: z.literal('installed') }),
  z.object({ type: z.literal('rejected'), promised: ballot }),
  z.object({ type: z.literal('moved'), first: valueSchema }),
  z.object({ type: z.literal('not-installed') }),
  z.object({ type: z.literal('need-plan') }),
  z.object({ type: z.literal('illegal'), reason: text }),
])

export const encodeValue = (value: LedgerValue): Uint8Array => encode(value)
export const decodeValue = (bytes: Uint8Array): LedgerValue => parse(valueSchema, bytes, LIMITS.ledgerValue)

type OpenPlan = (plan: Uint8Array) => Statement<Plan>

function packAction(action: LedgerAction): object {
  if (action.type === 'start-stack') return { ...action, plans: action.plans.map(({ bytes }) => bytes) }
  return action.type === 'start' ? { ...action, plan: action.plan.bytes } : action
}

function unpackAction(action: z.infer<typeof actionSchema>, open: OpenPlan): LedgerAction {
  if (action.type === 'start-stack') return { ...action, plans: action.plans.map(plan => open(plan)) } as LedgerAction
  return action.type === 'start' ? ({ ...action, plan: open(action.plan) } as LedgerAction) : (action as LedgerAction)
}

/**
 * Picks the field of an `accept` request that carries the action. Actions unknown to fleetd 0.2 go in a separate field,
 * `closing`, because 0.2 rejects an unknown action in the `extended` field.
 */
function fieldOf(action: LedgerAction): 'change' | 'extended' | 'closing' {
  if (action.type === 'close-epoch' || action.type === 'readmit') return 'closing'
  return isExtended(action) ? 'extended' : 'change'
}

const packChange = (from: LedgerValue, action: Change): object =>
  action.type === 'batch'
    ? { batch: { from, actions: action.actions.map(packAction) } }
    : { [fieldOf(action)]: { from, action: packAction(action) } }

export function encodeRequest(request: VoterRequest): Uint8Array {
  if (request.type !== 'accept') return encode(request)
  const { change, plan } = request
  const packed = change && packChange(change.from, change.action)
  return encode({ ...request, change: null, ...packed, plan: plan?.bytes ?? null })
}

/** Throws `corrupt` or `too-large` on an invalid request. `open` decodes each embedded plan and may throw too. */
export function decodeRequest(bytes: Uint8Array, open: OpenPlan): VoterRequest {
  const raw = parse(requestSchema, bytes, LIMITS.rpcMessage)
  if (raw.type !== 'accept') return raw
  const { batch, closing, extended, plan, ...accept } = raw
  const single = closing ?? extended ?? accept.change
  return {
    ...accept,
    change:
      batch === undefined
        ? single && { from: single.from, action: unpackAction(single.action, open) }
        : { from: batch.from, action: { type: 'batch', actions: batch.actions.map(each => unpackAction(each, open)) } },
    plan: plan && open(plan),
  }
}

/** An action that a host asks a voter to propose. A null action is a read. */
export interface Proposal {
  readonly group: string
  readonly action: LedgerAction | null
  /**
   * The id of a gossiped ledger value that the host already has, so that the reply can be a delta against
   * that value. fleetd 0.1 and 0.2 ignore this field.
   */
  readonly base?: Uint8Array | undefined
}

export const encodeProposal = (group: string, action: LedgerAction | null, base?: Uint8Array): Uint8Array =>
  encode({
    group,
    ...(isForwardableToAll(action) ? { action } : { extended: action && packAction(action) }),
    ...(base && { base }),
  })

/** Throws `corrupt` or `too-large` on an invalid proposal. */
export function decodeProposal(bytes: Uint8Array, open: OpenPlan): Proposal {
  const { action, ...rest } = parse(proposalSchema, bytes, LIMITS.rpcMessage)
  return { ...rest, action: action && unpackAction(action, open) }
}

export const encodeOutcome = (outcome: ProposerOutcome): Uint8Array => encode(outcome)
export const decodeOutcome = (bytes: Uint8Array): ProposerOutcome => parse(outcomeSchema, bytes, LIMITS.rpcMessage)

export const encodeReply = (reply: VoterReply): Uint8Array => encode(reply)
export const decodeReply = (bytes: Uint8Array): VoterReply => parse(replySchema, bytes, LIMITS.rpcMessage)

function parse<T>(schema: z.ZodType<T>, bytes: Uint8Array, maxBytes: number): T {
  // Turn off zod's JIT: compiling the many small object schemas would double the time of the first parse.
  const parsed = check(schema, decode(bytes, maxBytes), { jitless: true })
  if (parsed.success) return parsed.data
  const hint = 'if a newer fleetd sent the message, upgrade this daemon'
  throw new FleetError('corrupt', `invalid ledger message: ${issueText(parsed.issue)}; ${hint}`)
}
