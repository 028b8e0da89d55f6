import {
  type Authority,
  FleetError,
  isProtected,
  type KeyPair,
  type Millis,
  type NodeId,
  PLAN,
  type Plan,
  parseWindow,
  type RolloutDraft,
  sign,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { groupOr } from '../nodes/find.ts'
import { printWarnings } from '../output/warnings.ts'
import { assertOperator, readAuthority } from '../trust/authority.ts'
import { loadKey } from '../trust/keys/store.ts'
import { saveStatement } from '../trust/statement-file.ts'
import { countSigned, submitPlan } from './approval.ts'
import { adjustments } from './plan/adjustments.ts'
import { blastRadius, inOrder } from './plan/blast-radius.ts'
import { composePlan, type PlanRequest } from './plan/compose.ts'
import { estimate } from './plan/estimate.ts'
import { readPlanFile } from './plan/file.ts'
import { warnings } from './plan/lint.ts'
import { ensureSpareCopy, type SpareCopyOptions } from './spare-copy.ts'

export interface RolloutStartOptions extends Omit<PlanRequest, 'window'>, SpareCopyOptions {
  readonly window?: readonly string[]
  readonly layer?: string
  readonly image?: string
  readonly group?: string
  readonly select?: Readonly<Record<string, string>>
  readonly file?: string
  readonly dryRun?: true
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

  const { plan, draft, adjusted } = await draftPlan(context, authority, { ...options, layer, image, group })
  const warned = [
    ...warnings(plan, draft),
    ...(isProtected(authority.policy, group)
      ? [`group ${group} is protected: each host waits for "fleetctl node consent HOST"`]
      : []),
  ]
  if (operator === undefined) {
    const all = [...adjusted, ...warned]
    const time = estimate(plan, Date.now() as Millis)
    context.show({ plan, roster: inOrder(plan, draft), excluded: draft.excluded, warnings: all, estimate: time }, () =>
      blastRadius(plan, draft, time, all),
    )
    return 0
  }
  printWarnings(context, adjusted)
  for (const warning of warned) context.hint(`Warning: ${warning}.`)

  return signAndSubmit(context, { authority, key: operator }, plan, options)
}

/** Builds the plan for these options and the group's current state. `hosts` narrows its roster. */
export async function draftPlan(
  { client }: Context,
  authority: Authority,
  options: RolloutStartOptions & { readonly layer: string; readonly image: string; readonly group: string },
  { hosts, forceIfDenied }: { readonly hosts?: readonly NodeId[] | undefined; readonly forceIfDenied?: boolean } = {},
): Promise<{ plan: Plan; draft: RolloutDraft; adjusted: string[] }> {
  const { layer, image, group } = options
  const select = Object.entries(options.select ?? {}).map(([key, pattern]) => `${key}=${pattern}`)
  const [whole, { members }] = await Promise.all([
    client.call('GET /v1/rollouts/:group/draft', {
      params: { group },
      query: { layer, image, select, coordination: options.coordination },
    }),
    client.call('GET /v1/members'),
  ])
  const draft =
    hosts === undefined ? whole : { ...whole, roster: whole.roster.filter(({ node }) => hosts.includes(node)) }
  const forced = forceIfDenied === true && draft.denied.includes(draft.image.digest) ? { force: true } : {}
  const now = Date.now() as Millis
  const groupSize = members.filter(member => member.group === group && member.status !== 'left').length
  const known = new Map(members.map(member => [member.id, member]))
  const { window: texts, ...request } = options
  const window = texts === undefined ? {} : { window: texts.map(parseWindow) }
  const plan = composePlan(
    draft,
    { ...request, ...window, ...forced },
    {
      ...{ policy: authority.policy, groupSize, now },
      tagOf: tag => node => known.get(node)?.tags[tag],
      classOf: node => known.get(node)?.class,
    },
  )
  return { plan, draft, adjusted: adjustments(options, plan, node => known.get(node)?.tags ?? {}) }
}

/** Signs a plan, and submits it or saves it to `options.sign`. Returns the exit code. */
export async function signAndSubmit(
  context: Context,
  { authority, key }: { readonly authority: Authority; readonly key: KeyPair },
  plan: Plan,
  options: Pick<RolloutStartOptions, 'sign' | 'detach' | 'copy'>,
): Promise<number> {
  const signed = sign(PLAN, authority.fleet, Date.now() as Millis, plan, [key])
  const { signed: have, needed } = countSigned(authority, signed)
  if (options.sign !== undefined) {
    await saveStatement(options.sign, signed, { fresh: true })
    context.show({ file: options.sign, signed: have, needed }, () =>
      have < needed
        ? `${options.sign} has ${have} of ${needed} signatures; next: fleetctl rollout approve ${options.sign}`
        : `${options.sign} has all signatures; submit it on the web page, or with: fleetctl rollout approve ${options.sign}`,
    )
    return 0
  }
  if (have < needed)
    throw new FleetError(
      'refused',
      `policy ${authority.policy.version} requires ${needed} operators' signatures on a plan; save yours with --sign FILE, and have others run: fleetctl rollout approve FILE`,
    )
  await ensureSpareCopy(context, plan, options)
  return submitPlan(context, signed, options.detach === true)
}

async function withFile(context: Context, flags: RolloutStartOptions, file: string): Promise<RolloutStartOptions> {
  const { select, ...settings } = await readPlanFile(context, file)
  const given = Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== undefined))
  return { ...given, ...flags, select: { ...select, ...flags.select } }
}
