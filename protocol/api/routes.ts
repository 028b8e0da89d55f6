import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { label } from '../statements/fields.ts'
import { ALERT_ROUTES } from './alerts.ts'
import { APP_ROUTES } from './apps.ts'
import * as audit from './audit.ts'
import * as checkup from './checkup.ts'
import { DATA_ROUTES } from './data.ts'
import * as keep from './drift.ts'
import * as events from './events.ts'
import * as evidence from './evidence.ts'
import { explanationSchema } from './explanation.ts'
import { imageRef, nodeRef } from './fields.ts'
import * as fleet from './fleet.ts'
import * as images from './images.ts'
import { INVITE_ROUTES } from './invites.ts'
import { JOB_ROUTES } from './jobs.ts'
import { LOG_ROUTES } from './logs.ts'
import * as promises from './promises.ts'
import * as queries from './queries.ts'
import * as rollouts from './rollouts.ts'
import { type Route, sized } from './route.ts'
import { SECRET_ROUTES } from './secrets.ts'
import * as services from './services.ts'
import { STACK_ROUTES } from './stacks.ts'
import { UPLOAD_ROUTES } from './uploads.ts'
import { USAGE_ROUTES } from './usage.ts'
import { leftSchema, VOTER_ROUTES } from './voters.ts'

const image = z.strictObject({ ref: imageRef })
const group = z.strictObject({ group: label })
const MIB = 1024 * 1024

/** Every route, keyed by `METHOD PATH`. The server, the client's types and the OpenAPI description derive from this. */
export const ROUTES = {
  'GET /v1/info': { summary: 'Describe this daemon', result: fleet.infoSchema },
  'GET /v1/version': { summary: 'Get the fleetd, API and Node.js versions', result: fleet.versionSchema },
  'GET /v1/checkup': {
    summary: 'Check this host and its connectivity to other members. Takes a few seconds if one is down',
    result: checkup.checkupSchema,
  },
  'GET /v1/members': { summary: 'List the members known to this daemon', result: fleet.membersSchema },
  'GET /v1/members/watch': {
    summary: 'Stream the full member list, followed by every membership change',
    events: fleet.membersChangeSchema,
    lossless: true,
  },
  'GET /v1/services': {
    summary: 'List service instances and their health',
    query: services.servicesQuerySchema,
    result: services.servicesViewSchema,
  },
  'GET /v1/sd/prometheus': {
    summary: 'List services as targets for Prometheus HTTP service discovery',
    query: services.servicesQuerySchema,
    result: services.scrapeTargetsSchema,
  },
  ...services.DNS_ROUTES,
  'GET /v1/promises': {
    summary: 'List host promises and their state',
    query: promises.promisesQuerySchema,
    result: promises.promisesViewSchema,
  },
  'POST /v1/promises/:name/report': {
    summary: 'Report the result of a TTL-based promise (host check) on this node',
    params: promises.promiseRef,
    body: promises.reportSchema,
    result: z.object({}),
  },
  'GET /v1/rtt': {
    summary: 'Get the measured or estimated round-trip time between two members',
    query: fleet.rttQuerySchema,
    result: fleet.rttSchema,
  },
  'POST /v1/claim': {
    summary: 'Make this daemon the first member of a new fleet',
    body: fleet.claimSchema,
    maxBody: 2 * MIB,
    result: fleet.infoSchema,
  },
  'POST /v1/join': {
    summary: 'Join a fleet with an invite, or connect to members of the current fleet',
    body: fleet.joinSchema,
    maxBody: MIB,
    result: fleet.joinedSchema,
  },
  'POST /v1/leave': {
    summary: "Move this host's apps and voter roles away, leave the fleet and stop the daemon",
    /** `keepData` leaves without moving the data of this host's apps. */
    query: z.object({ keepData: z.literal('true').optional() }),
    result: leftSchema,
  },
  'POST /v1/shutdown': {
    summary: 'Drain this host, then stop its programs and the daemon. The host remains a fleet member',
    events: z.object({ step: z.string() }),
    result: z.object({ problems: z.array(z.string()).readonly() }),
  },
  'POST /v1/force-leave': {
    summary: 'Mark a failed node as left',
    body: queries.forceLeaveSchema,
    result: z.object({}),
  },
  'POST /v1/queries': {
    summary: 'Send a query to many nodes, and stream their acks and responses',
    body: queries.queryRequestSchema,
    maxBody: 256 * 1024,
    events: queries.queryAnswerSchema,
    lossless: true,
    result: queries.queryTotalsSchema,
  },
  'GET /v1/monitor': {
    summary: "Stream this daemon's log, member events, user events and queries",
    query: queries.monitorQuerySchema,
    events: queries.monitoredSchema,
    lossless: true,
  },
  'POST /v1/tags': { summary: "Change this node's tags", body: fleet.tagsChangeSchema, result: fleet.tagsSchema },
  'POST /v1/events': {
    summary: 'Send a user event',
    body: events.fireSchema,
    maxBody: Math.ceil((LIMITS.eventPayload * 4) / 3) + 4 * 1024,
    result: events.firedSchema,
  },
  'GET /v1/events': {
    summary: "Stream user events in this node's delivery order, without gaps",
    query: events.eventsQuerySchema,
    events: events.eventViewSchema,
    result: events.eventsEndSchema,
    lossless: true,
    resume: 'since',
  },
  'GET /v1/policy': { summary: 'Get the current policy and all its signed versions', result: fleet.policyViewSchema },
  'POST /v1/policy': {
    summary: 'Submit a new signed version of the policy',
    body: fleet.policySubmissionSchema,
    maxBody: sized(LIMITS.policy + LIMITS.revocationsWithPolicy * LIMITS.revocation).maxBody,
    result: fleet.policyViewSchema,
  },
  'GET /v1/policy/stacks/:stack': {
    summary:
      "List the apps and layers that are named after a stack, each with the stack that it is in, for a deployer's grant",
    params: z.strictObject({ stack: label }),
    result: z.object({ apps: z.array(z.object({ app: label, stack: z.string().nullable() })) }),
  },
  'GET /v1/revocations': { summary: 'List revoked nodes', result: fleet.revocationsSchema },
  'POST /v1/revocations': {
    summary: 'Submit a signed revocation, which removes a node permanently',
    ...sized(LIMITS.revocation),
    result: z.object({}),
  },
  'GET /v1/images': { summary: 'List the images that this daemon has or is fetching', result: images.imagesSchema },
  'POST /v1/images/build': {
    summary: 'Build an image from a path on this host',
    body: images.buildSchema,
    maxBody: 64 * 1024,
    events: images.progressSchema,
    result: images.builtSchema,
  },
  'GET /v1/images/:ref': { summary: 'Describe an image', params: image, result: images.imageDetailSchema },
  'GET /v1/images/:ref/diff': {
    summary: 'Compare the files of two images, and report the new chunks and the download size of an upgrade',
    params: image,
    query: images.diffQuerySchema,
    result: images.imageDiffSchema,
  },
  'POST /v1/images/:ref/endorsement': {
    summary: "Submit a publisher's signature for an image",
    params: image,
    ...sized(LIMITS.endorsement),
    result: z.object({}),
  },
  'POST /v1/images/:ref/fetch': {
    summary: 'Fetch an image from peers',
    params: image,
    events: images.fetchProgressSchema,
    result: images.fetchProgressSchema,
  },
  'POST /v1/images/:ref/spare': {
    summary: 'Replicate an image to a second member, if only one live member has it',
    params: image,
    body: images.spareCopyRequestSchema,
    events: images.spareCopyProgressSchema,
    result: images.spareCopySchema,
  },
  'GET /v1/images/:ref/bundle': {
    summary: 'Export an image as a bundle file, for offline hosts',
    params: image,
    query: images.exportQuerySchema,
    download: true,
  },
  'POST /v1/images/import': {
    summary: 'Import a bundle from a path on this host',
    body: images.importSchema,
    events: images.progressSchema,
    result: images.importedSchema,
  },
  'POST /v1/images/:ref/verify': {
    summary: 'Verify every chunk of an image against its digest',
    params: image,
    query: images.verifyQuerySchema,
    events: images.progressSchema,
    result: images.verifiedSchema,
  },
  'POST /v1/images/:ref/pin': {
    summary: 'Pin an image, so that this node never garbage collects it',
    params: image,
    result: images.pinnedSchema,
  },
  'POST /v1/images/:ref/unpin': {
    summary: 'Unpin an image',
    params: image,
    result: images.pinnedSchema,
  },
  'POST /v1/images/:ref/remove': {
    summary: 'Remove an image from this node, unless it is in use',
    params: image,
    result: images.removedSchema,
  },
  'POST /v1/images/gc': {
    summary: 'Remove unused images and chunks from the store',
    body: images.collectSchema,
    result: images.collectedSchema,
  },
  'GET /v1/images/:ref/peers': {
    summary: 'List the peers that can serve an image, or have sent or received it',
    params: image,
    result: images.imagePeersSchema,
  },
  'GET /v1/images/:ref/copies': {
    summary: "Get an image's requested replica count and the members that hold replicas",
    params: image,
    result: images.imageCopiesSchema,
  },
  'POST /v1/images/:ref/copies': {
    summary: "Set an image's replica count with an order signed by an operator or a publisher",
    params: image,
    ...sized(LIMITS.order),
    result: images.imageCopiesSchema,
  },
  'GET /v1/rollouts': { summary: 'List the newest rollout of each group', result: rollouts.rolloutsSchema },
  'POST /v1/rollouts': {
    summary: 'Start a rollout from a signed plan, and optionally abort the rollout that it supersedes',
    body: rollouts.submissionSchema,
    maxBody: sized(LIMITS.plan + LIMITS.order).maxBody,
    result: rollouts.rolloutStatusSchema,
  },
  'POST /v1/orders': {
    summary: 'Submit a signed order for a rollout, such as pause, resume or abort',
    ...sized(LIMITS.order),
    result: rollouts.rolloutStatusSchema,
  },
  'GET /v1/rollouts/:group': {
    summary: "Get the status of a group's newest rollout",
    params: group,
    query: rollouts.appQuerySchema,
    result: rollouts.rolloutStatusSchema,
  },
  'GET /v1/rollouts/:group/history': {
    summary: "List a group's rollouts, newest first",
    params: group,
    query: rollouts.appQuerySchema,
    result: rollouts.historySchema,
  },
  'GET /v1/rollouts/:group/draft': {
    summary: 'Draft a plan for a group',
    params: group,
    query: rollouts.draftQuerySchema,
    result: rollouts.draftSchema,
  },
  'GET /v1/rollouts/:group/watch': {
    summary: "Stream the current status of a group's rollout, followed by every change",
    params: group,
    query: rollouts.appQuerySchema,
    events: rollouts.rolloutStatusSchema,
  },
  'GET /v1/rollouts/:group/explain/:node': {
    summary: 'Explain what a node is doing or waiting for in a rollout',
    params: z.strictObject({ group: label, node: nodeRef }),
    result: explanationSchema,
  },
  'POST /v1/marks': {
    summary: 'Send a signed operator command, such as taint, hotfix, extend or clear, to a node',
    ...sized(LIMITS.order),
    result: keep.driftReportViewSchema,
  },
  'GET /v1/drift': {
    summary: "Get a node's layers, taints and latest drift check",
    query: keep.driftQuerySchema,
    result: keep.driftReportViewSchema,
  },
  'POST /v1/drift': {
    summary: 'Check a node for drift now',
    body: keep.scanSchema,
    result: keep.driftReportViewSchema,
  },
  'GET /v1/evidence': {
    summary: 'List the evidence (logs and changed files) that reachable members saved before replacing a slot',
    query: evidence.evidenceQuerySchema,
    result: evidence.evidenceListSchema,
  },
  'GET /v1/evidence/:digest': {
    summary: 'Get an evidence bundle (logs and changed files) from a member that stores it',
    params: evidence.evidenceRef,
    result: evidence.evidenceViewSchema,
  },
  'GET /v1/divergence': {
    summary: "List the nodes that do not run their group's target image, and why",
    result: keep.divergenceSchema,
  },
  'GET /v1/hotfixes': { summary: 'List all hotfixes in the fleet and when they expire', result: keep.hotfixesSchema },
  'GET /v1/audit': {
    summary: "List entries of a node's audit log",
    query: audit.auditQuerySchema,
    result: audit.auditListSchema,
  },
  'GET /v1/audit/verify': {
    summary:
      'Verify the audit logs of one or all members, using hash chains and the signed checkpoints stored on peers',
    query: audit.auditVerifyQuerySchema,
    result: audit.auditVerifiedSchema,
  },
  'GET /v1/audit/export': {
    summary: "Export a node's raw audit log, one page at a time",
    query: audit.auditExportQuerySchema,
    result: audit.auditPageSchema,
  },
  'GET /v1/why/:node': {
    summary: "Explain why a node runs its current images, based on the node's audit log",
    params: z.strictObject({ node: nodeRef }),
    result: audit.whySchema,
  },
  'GET /v1/ledger/:group': {
    summary: "Read a group's ledger from a majority of its voters",
    params: group,
    result: rollouts.ledgerSchema,
  },
  'GET /v1/ledger/:group/recovery': {
    summary: 'Draft a recovery for a ledger that has lost its quorum',
    params: group,
    result: rollouts.recoveryDraftSchema,
  },
  'POST /v1/recoveries': {
    summary: 'Submit a signed recovery request, which removes lost voters from a ledger',
    ...sized(LIMITS.recovery),
    result: z.object({}),
  },
  ...ALERT_ROUTES,
  ...APP_ROUTES,
  ...INVITE_ROUTES,
  ...JOB_ROUTES,
  ...DATA_ROUTES,
  ...LOG_ROUTES,
  ...SECRET_ROUTES,
  ...STACK_ROUTES,
  ...UPLOAD_ROUTES,
  ...USAGE_ROUTES,
  ...VOTER_ROUTES,
} as const satisfies Record<string, Route>

export type Routes = typeof ROUTES
export type RouteName = keyof Routes

type Field<R, K extends string, Otherwise> = R extends Record<K, infer S extends z.ZodType> ? S : Otherwise
type In<R, K extends string> = Field<R, K, never> extends infer S extends z.ZodType ? S : never

/** The path parameters, query and body that a client sends to a route. */
export type Call<N extends RouteName> = {
  [K in 'params' | 'body' as K extends keyof Routes[N] ? K : never]: z.input<In<Routes[N], K>>
} & ('query' extends keyof Routes[N] ? QueryOf<z.input<In<Routes[N], 'query'>>> : unknown)
/** Makes `query` optional if all of its fields are optional. */
type QueryOf<Q> = Record<string, never> extends Q ? { query?: Q | undefined } : { query: Q }
/** What a handler receives: a `Call` after validation, with base64url decoded and types branded. */
export type Received<N extends RouteName> = {
  [K in 'params' | 'query' | 'body' as K extends keyof Routes[N] ? K : never]: z.output<In<Routes[N], K>>
}
/** The final response. Undefined for a stream that only sends updates. */
export type Result<N extends RouteName> = Routes[N] extends { result: infer S extends z.ZodType }
  ? z.output<S>
  : undefined
/** The type of a stream's updates. `never` for other routes. */
export type Update<N extends RouteName> = Routes[N] extends { events: infer S extends z.ZodType } ? z.output<S> : never

export type StreamName = { [N in RouteName]: Routes[N] extends { events: z.ZodType } ? N : never }[RouteName]
export type DownloadName = { [N in RouteName]: Routes[N] extends { download: true } ? N : never }[RouteName]
export type PlainName = Exclude<RouteName, StreamName | DownloadName>
