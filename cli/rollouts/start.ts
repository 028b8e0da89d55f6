import {
  type Authority,
  type Digest,
  FleetError,
  isProtected,
  type MemberView,
  type Millis,
  type NodeId,
  type Plan,
  parseWindows,
  type RolloutDraft,
} from '../../protocol/index.ts'
import { windowWarnings } from '../../protocol/time/warnings.ts'
import type { Context } from '../context.ts'
import { groupOr } from '../nodes/find.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { assertOperator, readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'
import { refusePreDeployOnOldDaemon } from './legacy/pre-deploy.ts'
import { type PlacementRequest, placementQuery } from './placement-query.ts'
import { adjustments } from './plan/adjustments.ts'
import { blastRadius, inOrder } from './plan/blast-radius.ts'
import { composePlan, type PlanContext, type PlanRequest } from './plan/compose.ts'
import { estimate } from './plan/estimate.ts'
import { readPlanFile } from './plan/file.ts'
import { alreadyDown, milestoneWarnings, warnings } from './plan/lint.ts'
import { requireQuorum } from './quorum-watch.ts'
import type { SpareCopyOptions } from './spare-copy.ts'
import { type Submission, signAndSubmit } from './submit.ts'

export interface RolloutStartOptions extends Omit<PlanRequest, 'window'>, SpareCopyOptions {
  readonly window?: readonly string[]
  readonly layer?: string
  readonly image?: string
  readonly group?: string
  readonly select?: Readonly<Record<string, string>>
  readonly file?: string
  readonly dryRun?: true
  readonly allowDataLoss?: true
  /** Save the signed plan to this file instead of submitting it. */
  readonly sign?: string
}

export async function rolloutStart(context: Context, flags: RolloutStartOptions): Promise<number> {
  const options = flags.file === undefined ? flags : await withFile(context, flags, flags.file)
  const { layer, image } = options
  if (layer === undefined || image === undefined)
    throw new FleetError(
      'bad-input',
      `--${layer === undefined ? 'layer' : 'image'} is missing; see fleetctl rollout start --help`,
    )
  const group = await groupOr(context, options.group)
  const operator = options.dryRun === true ? undefined : await loadKey(context)
  const authority = await readAuthority(context)
  if (operator !== undefined) assertOperator(authority, operator.publicKey, context.keyFile)

  await requireQuorum(context, group)
  const drafted = await draftPlan(context, authority, { ...options, layer, image, group })
  printWarnings(
    context,
    drafted.plan.windows.flatMap(window => windowWarnings(window, Date.now())),
  )
  await refusePreDeployOnOldDaemon(context, drafted.plan)
  if (operator === undefined) {
    const { plan, draft, adjusted } = drafted
    const all = [...adjusted, ...risksOf(authority, drafted)]
    const time = estimate(plan, Date.now() as Millis)
    context.show({ plan, roster: inOrder(plan, draft), excluded: draft.excluded, warnings: all, estimate: time }, () =>
      blastRadius(plan, draft, time, all),
    )
    return 0
  }
  hintAtRisks(context, authority, drafted)
  return signAndSubmit(context, { authority, key: operator }, drafted, options)
}

const risksOf = ({ policy }: Authority, { plan, draft }: Drafted): string[] => [
  ...warnings(plan, draft),
  ...(isProtected(policy, plan.group)
    ? [`group ${plan.group} is protected: a host is updated only after you run "fleetctl node consent HOST"`]
    : []),
]

/** Prints a plan's risks and any settings that were adjusted. Called by the `rollout` commands before signing. */
export function hintAtRisks(context: Context, authority: Authority, drafted: Drafted): void {
  printWarnings(context, drafted.adjusted)
  for (const risk of risksOf(authority, drafted)) context.hint(`Warning: ${risk}.`)
}

/**
 * Warns about adjusted settings, about hosts that are down or written off, and about hosts that may skip a barrier.
 * Called by commands such as `deploy` before they sign a plan.
 */
export function warnOfDelays(context: Context, { plan, draft, adjusted }: Drafted): void {
  const down = draft.down.length === 0 ? [] : [alreadyDown(plan, draft.down)]
  const back = draft.excluded.flatMap(({ name, reason, writtenOff }) =>
    writtenOff === true ? [`${name} is left out: ${reason}`] : [],
  )
  printWarnings(context, [...adjusted, ...down, ...back, ...milestoneWarnings(draft)].map(plain))
}

/** The plan settings that the calling command sets itself, as opposed to the user's flags. */
export interface PlanScope
  extends Pick<Plan, 'purpose' | 'onFailure' | 'placement' | 'defaultFailover' | 'restores'>,
    Pick<PlacementRequest, 'assignment' | 'moveData'>,
    Pick<PlanContext, 'appSize'> {
  /** Restricts the plan to these hosts. */
  readonly hosts?: readonly NodeId[] | undefined
  /** Applies the plan only to the listed hosts. Earlier plans still determine which other hosts must run the image. */
  readonly rosterOnly?: boolean
  /** Allows a previously deployed image even if a later rollout of it, such as a restart, failed. */
  readonly forceIfDenied?: boolean
  /** Set when returning to an earlier image, so that its pre-deploy command is not run again. */
  readonly goesBack?: boolean
  /** The release that the command took for the app's current one. The plan is refused if that has changed. */
  readonly basedOn?: Digest | undefined
  /** The generation that is aborted when this plan starts. */
  readonly supersedes?: number | undefined
}

export interface Drafted extends Submission {
  readonly draft: RolloutDraft
  /** Warnings about the settings in which the plan differs from the request. */
  readonly adjusted: readonly string[]
}

export type DraftRequest = RolloutStartOptions & {
  readonly layer: string
  readonly image: string
  readonly group: string
}

interface DraftFacts {
  readonly draft: RolloutDraft
  readonly members: readonly MemberView[]
}

/** Builds the plan for these options and the group's current state. */
export async function draftPlan(
  context: Context,
  authority: Authority,
  options: DraftRequest,
  scope: PlanScope = {},
): Promise<Drafted> {
  return {
    ...planFrom(await readDraft(context, options, scope), authority, options, scope),
    redraft: async () => (await draftPlan(context, authority, options, scope)).plan,
  }
}

export async function readDraft({ client }: Context, options: DraftRequest, scope: PlanScope): Promise<DraftFacts> {
  const { layer, image, group, coordination, allowDataLoss } = options
  const select = Object.entries(options.select ?? {}).map(([key, pattern]) => `${key}=${pattern}`)
  const placed = placementQuery({ ...scope, allowDataLoss })
  const query = { layer, image, select, coordination, supersedes: scope.supersedes?.toString(), ...placed }
  const [draft, { members }] = await Promise.all([
    client.call('GET /v1/rollouts/:group/draft', { params: { group }, query }),
    client.call('GET /v1/members'),
  ])
  return { draft, members }
}

export function planFrom(
  { draft: whole, members }: DraftFacts,
  authority: Authority,
  options: DraftRequest,
  scope: PlanScope,
): Omit<Drafted, 'redraft'> {
  const { hosts, rosterOnly, forceIfDenied, purpose, onFailure, defaultFailover, restores } = scope
  const { group, allowDataLoss } = options
  if (scope.basedOn !== undefined && whole.previous !== scope.basedOn)
    throw new FleetError('conflict', `${options.layer} has got another release since this command began; try again`)
  const draft: RolloutDraft = {
    ...whole,
    ...(hosts !== undefined && { roster: whole.roster.filter(({ node }) => hosts.includes(node)) }),
  }
  // Unlike --force, this lifts only the ban on the image, and no barrier or irreversible image.
  const isForced = forceIfDenied === true && draft.denied.includes(draft.image.digest)
  const now = Date.now() as Millis
  const groupSize = members.filter(member => member.group === group && member.status !== 'left').length
  const known = new Map(members.map(member => [member.id, member]))
  const { window: texts, ...request } = options
  const window = texts === undefined ? {} : { window: parseWindows(texts, now) }
  const plan = composePlan(
    {
      ...draft,
      ...(isForced && { denied: [] }),
      ...(rosterOnly === true && { select: undefined }),
      ...(purpose === 'restart' && { goesBackPast: undefined }),
    },
    { ...request, ...window },
    {
      policy: authority.policy,
      groupSize,
      appSize: scope.appSize,
      now,
      tagOf: tag => node => known.get(node)?.tags[tag],
      classOf: node => known.get(node)?.class,
    },
  )
  const preDeploy =
    draft.hasPreDeploy === true && scope.goesBack !== true && purpose === undefined && plan.image !== plan.previous
  if (preDeploy && plan.coordination === 'local')
    throw new FleetError(
      'refused',
      `${plan.version} has a preDeploy command, which must run once for the whole group; it cannot be rolled out with local coordination, where each host updates independently`,
    )
  return {
    plan: {
      ...plan,
      ...(isForced && { force: true }),
      ...(purpose && { purpose }),
      ...(onFailure && { onFailure }),
      ...(preDeploy && { preDeploy }),
      ...(restores && { restores }),
      ...(allowDataLoss && { allowDataLoss }),
      ...(defaultFailover !== undefined && { defaultFailover }),
    },
    draft,
    adjusted: adjustments(options, plan, node => known.get(node)?.tags ?? {}),
  }
}

async function withFile(context: Context, flags: RolloutStartOptions, file: string): Promise<RolloutStartOptions> {
  const { select, ...settings } = await readPlanFile(context, file)
  const given = Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== undefined))
  return { ...given, ...flags, select: { ...select, ...flags.select } }
}
