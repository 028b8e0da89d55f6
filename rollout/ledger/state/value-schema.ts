import * as z from 'zod'
import {
  dependenciesSchema,
  fields,
  LIMITS,
  type Millis,
  openEnum,
  PHASES,
  placementSchema,
  runResultSchema,
  STACK_PHASES,
  STEP_STATES,
  selectorSchema,
  settings,
} from '../../../protocol/index.ts'
import { MAX_DATA_HOSTS } from '../apps/data.ts'
import { MAX_APP_HISTORY } from '../apps/history.ts'
import { MAX_JOBS, MAX_RANGES, MAX_RUNS } from '../apps/jobs.ts'
import { KEPT_DEPLOYS } from '../apps/stacks.ts'
import { MAX_REMOVED } from '../apps/start.ts'
import { MAX_TARGET_ENTRIES } from '../apps/target.ts'
import { MAX_LISTED } from '../rules/exclusions.ts'
import { MAX_READMITTED } from '../rules/readmit.ts'
import { MAX_ORDERS } from '../rules/replay.ts'
import { MAX_HISTORY, MAX_OLDER, MAX_TARGETS } from '../single-rollout/value.ts'
import { MAX_FAILED_ON } from './state.ts'
import type { LedgerValue, PermitKind } from './value.ts'

// Schemas for ledger values. Like the reducer, they preserve unknown fields written by newer fleetd versions.

const { counter: count, digest, label, nodeId: node, reason: text, time } = fields
// Copy into a plain Uint8Array: decoding yields a Buffer, which is not deeply equal to the reducer's output.
const bits = z
  .custom<Uint8Array>(value => value instanceof Uint8Array && value.byteLength <= LIMITS.roster / 8)
  .transform(value => new Uint8Array(value))
const fingerprints = z
  .custom<Uint8Array>(value => value instanceof Uint8Array)
  .transform(value => new Uint8Array(value))
export const voters = z.array(node).min(1).max(7)
/** Accepts permit kinds from newer fleetd versions. Such permits count against the budget like any other. */
const kind = z
  .string()
  .max(32)
  .transform(name => name as PermitKind)
export const holder = z.string().min(1).max(LIMITS.name)
export const appNames = z.array(label).max(LIMITS.layers)
const permit = z.looseObject({
  token: count,
  node,
  name: label.optional(),
  zone: label,
  kind,
  generation: count,
  since: time,
  holder: holder.optional(),
  seat: node.optional(),
  app: label.optional(),
  apps: appNames.optional(),
  moreApps: appNames.optional(),
})

const phase = z.enum(PHASES)
const version = z.string().max(2 * LIMITS.name)
const generation = { generation: count, plan: digest, image: digest }

const historyOf = <R extends z.ZodType>(reason: R) =>
  z.array(
    z.looseObject({
      ...generation,
      layer: label,
      version,
      since: time,
      end: z.looseObject({ phase, reason, ok: count, failed: count, at: time }).nullable(),
    }),
  )

const readmitted = z
  .array(z.looseObject({ node, signedAt: time }))
  .max(MAX_READMITTED)
  .optional()

export const requires = z.array(z.string().max(32)).max(32).optional()

const register = {
  group: label,
  version: count,
  epoch: count,
  voters,
  successors: voters.nullable(),
  generation: count,
  plan: digest.nullable(),
  nextToken: count,
  permits: fields.fastIfLong(z.array(permit).max(LIMITS.roster)),
  denied: z.array(digest).max(MAX_LISTED.denied),
  fenced: z.array(node).max(MAX_LISTED.fenced),
  overflow: z.looseObject({ denied: fingerprints, fenced: fingerprints }).optional(),
  readmitted,
  requires,
  progressAt: time,
}

/** The fields of a rollout's progress. The defaults are for old values, which have no wave or soak fields. */
const progress = {
  generation: count,
  plan: digest.nullable(),
  phase,
  resumeTo: z.enum(['canary', 'rolling', 'soaking', 'reversing']).nullable(),
  local: z.boolean().default(false),
  wave: count.default(0),
  soakUntil: time.default(0 as Millis),
  ok: bits,
  failed: bits,
  writtenOff: bits,
  orders: z.array(time).max(MAX_ORDERS).optional(),
  progressAt: time,
}

const terms = z.looseObject({
  ...generation,
  select: selectorSchema.nullable(),
  force: z.boolean(),
  reversible: z.boolean(),
  isRestart: z.boolean(),
  expires: time.nullable(),
})
const hold = z.looseObject({
  cause: z.enum(['aborted', 'recovered', 'plan-unknown']),
  generation: count,
  lifted: z.array(selectorSchema).max(MAX_TARGET_ENTRIES),
  irreversible: z.array(digest).max(MAX_TARGET_ENTRIES),
})
const target = z.looseObject({
  image: digest,
  scopes: z.array(terms).max(MAX_TARGET_ENTRIES),
  undone: z.array(z.looseObject(generation)).max(MAX_TARGET_ENTRIES),
  hold: hold.nullable(),
})
const budget = z.looseObject({ hosts: count, perZone: count.nullable() })
const reason = z.looseObject({
  code: openEnum(
    z.enum([
      'operator',
      'soaking',
      'stalled',
      'host-failed',
      'hosts-lost',
      'no-host',
      'pre-deploy-failed',
      'stack-failed',
    ]),
  ),
  node: node.optional(),
  detail: text,
  result: runResultSchema.loose().optional(),
})
export const schedule = z.string().max(200)
const jobRun = z.looseObject({
  due: count,
  manual: z.literal(true).optional(),
  node,
  id: count,
  timeout: count,
  since: time,
  end: runResultSchema.extend({ at: time }).loose().nullable(),
})
const job = z.looseObject({
  name: settings.jobName,
  schedule,
  scheduledFrom: count,
  used: z.array(z.tuple([count, count])).max(MAX_RANGES),
  runs: z.array(jobRun).max(MAX_RUNS),
})
export const assignment = z.array(node).max(2 * LIMITS.replicas)
export const failedOn = z.array(node).max(MAX_FAILED_ON)
export const placed = { placement: placementSchema.loose().nullable(), assignment: assignment.nullable() }
export const dataRecord = z.looseObject({
  generation: count,
  hosts: z.array(z.looseObject({ node, name: label, hidden: z.literal(true).optional() })).max(MAX_DATA_HOSTS),
})

const app = z
  .looseObject({
    ...progress,
    layer: label,
    target: target.nullable(),
    budget,
    ...placed,
    undeployedFrom: z.looseObject(placed).nullable(),
    reason,
    terms: terms.nullable(),
    before: target.nullable(),
    stopped: z.boolean(),
    lost: z.array(count).max(LIMITS.roster).optional(),
    hasStalled: z.boolean().optional(),
    incoming: assignment.nullable(),
    jobs: z.array(job).max(MAX_JOBS).optional(),
    jobsAfter: count.optional(),
    failedOn: failedOn.optional(),
    data: dataRecord.optional(),
    lease: z.looseObject({ holder: node.nullable(), count, ms: count, expiredOn: node.optional() }).optional(),
    moves: z
      .looseObject({
        last: count,
        current: z.looseObject({ from: node, to: node, isFailover: z.literal(true).optional() }).optional(),
        lost: z.array(node).max(MAX_DATA_HOSTS).optional(),
        arrived: z.array(z.looseObject({ node, id: count, from: node, at: fields.time })).max(2 * LIMITS.replicas),
      })
      .optional(),
    history: historyOf(reason).max(MAX_APP_HISTORY),
  })
  .refine(
    ({ plan, terms }) => plan === (terms?.plan ?? null),
    'the ledger is inconsistent: a rollout and its stored settings refer to different plans',
  )

/**
 * The list of apps may exceed LIMITS.apps. A ledger converted from the other format also lists layers that appear in
 * its history but have no image to run.
 */
export const appsSchema = z.object({
  apps: z.array(app).max(LIMITS.apps + MAX_HISTORY),
  removed: z.array(count).max(MAX_REMOVED),
  readmitted,
})

const flag = z.literal(true).optional()
const stackStep = z.looseObject({
  app: label,
  state: z.enum(STEP_STATES),
  after: dependenciesSchema.loose(),
  keep: flag,
  isSuperseded: flag,
})
const stackDeploy = z
  .looseObject({ name: label, first: count, phase: z.enum(STACK_PHASES), steps: z.array(stackStep).max(LIMITS.apps) })
  .refine(
    ({ steps }) => steps.every(({ after }, at) => [...after.healthy, ...after.started].every(other => other < at)),
    'the ledger is inconsistent: a step of a stack deploy waits for a later one',
  )
const stacks = z
  .array(stackDeploy)
  .max(LIMITS.apps + KEPT_DEPLOYS)
  .optional()

export const planSummaries = z
  .array(z.object({ terms, budget, previous: digest.nullable(), version, signedAt: time }))
  .max(MAX_HISTORY + MAX_OLDER)

export const valueSchema: z.ZodType<LedgerValue> = z.discriminatedUnion('format', [
  z.looseObject({ ...register, ...appsSchema.shape, format: z.literal(3), recovery: text, stacks }),
  z.looseObject({
    ...register,
    ...progress,
    format: z.undefined().optional(),
    reason: text,
    targets: fields.recordOf(label, digest, MAX_TARGETS),
    history: historyOf(text).max(MAX_HISTORY).default([]),
    older: z
      .array(z.looseObject({ ...generation, layer: label, phase }))
      .max(MAX_OLDER)
      .optional(),
  }),
])
