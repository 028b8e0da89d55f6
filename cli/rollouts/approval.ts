import { setTimeout as wait } from 'node:timers/promises'
import {
  type Authority,
  approvalsMissing,
  FleetError,
  isStop,
  isUndeployment,
  keepsProgram,
  type Order,
  type Plan,
  type RolloutStatusView,
  type Statement,
  toDocument,
  toFleetError,
  UNDEPLOY_VERSIONS,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { describePlacement } from '../output/placement.ts'
import { plain, plural, span, stamp } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import { flagsFor, readRollout } from './find.ts'
import { follow, type Report, reportOr } from './follow.ts'

/** How long a plan is resubmitted while its outcome is unknown, and the pause before each attempt. */
const RESUBMIT_FOR_MS = 30_000
const RESUBMIT_PAUSE_MS = 3_000

/** Describes the effects of a plan beyond installing its image: removal, restart, preDeploy, data and placement. */
function effectsOf(plan: Plan): string[] {
  const { layer, version, purpose, placement, preDeploy, restores = [], moves = [] } = plan
  if (isUndeployment(version))
    return [`removes ${layer} and ${version.endsWith(`:${UNDEPLOY_VERSIONS.purge}`) ? 'deletes' : 'keeps'} its data`]
  const verb = isStop(version)
    ? 'stops'
    : keepsProgram(plan)
      ? 'starts or restarts'
      : purpose === 'restart' && 'restarts'
  return [
    ...(verb ? [`${verb} ${layer}`] : []),
    ...(preDeploy === true ? ["runs the release's preDeploy command first"] : []),
    ...restores.map(
      ({ app, node, snapshot }) => `replaces the data of ${app} on node ${node} with snapshot ${snapshot.slice(0, 8)}`,
    ),
    ...moves.map(({ from, to }) => `moves ${layer} with its data from node ${from} to node ${to}`),
    ...(placement === undefined ? [] : [`placement: ${describePlacement(placement)}; other hosts stop the app`]),
  ]
}

/** Summarizes a plan for the operator who is about to sign it. */
export function describe({ body, signers }: Statement<Plan>, names: readonly string[]): string {
  const lines = [
    `plan ${body.generation} for group ${body.group}: layer ${body.layer} to ${body.version} (${body.image.slice(0, 12)})`,
    `  ${plural(body.roster.length, 'node')}, at most ${body.maxUnavailable} down at once; ${body.strategy}; rolls back after ${plural(body.maxFailed, 'failure')}`,
    `  each host has ${span(body.deadline)} to start and stay healthy for ${span(body.minHealthy)}; expires on ${stamp(body.notAfter)}`,
    ...effectsOf(body).map(effect => `  ${effect}`),
    ...(body.coordination === 'local'
      ? ['  each host updates itself, with no limit on how many are down at once (--coordination local)']
      : []),
    ...(body.force ? ['  proceeds even if this image failed before (--force)'] : []),
    ...(body.reason === '' ? [] : [`  reason: ${body.reason}`]),
    `  ${names.join(', ')}`,
    `  signed by ${signers.map(key => key.slice(0, 12)).join(', ')}`,
  ]
  return lines.map(plain).join('\n')
}

/** How many signatures a plan has and needs, for JSON output. */
export function countSigned(authority: Authority, plan: Statement<Plan>): { signed: number; needed: number } {
  const needed = authority.policy.threshold
  return { signed: needed - approvalsMissing(authority, plan), needed }
}

const postPlan = ({ client }: Context, plan: Statement<Plan>, abort?: Statement<Order>): Promise<RolloutStatusView> =>
  client.call('POST /v1/rollouts', {
    body: { statement: toDocument(plan.bytes), ...(abort && { abort: toDocument(abort.bytes) }) },
  })

/** Submits a plan. If the proposal times out, tries for a limited time to find out whether the plan started. */
export async function submitPlan(
  context: Context,
  plan: Statement<Plan>,
  abort?: Statement<Order>,
): Promise<RolloutStatusView> {
  try {
    return await postPlan(context, plan, abort)
  } catch (error) {
    const { code, message, detail } = toFleetError(error)
    if (context.signal.aborted || (code !== 'timeout' && detail.proposed !== true)) throw error
    printWarnings(context, [
      `the voters have not confirmed the rollout, although it may have started; retrying for about ${RESUBMIT_FOR_MS / 1000} s`,
    ])
    const status = await resubmit(context, plan, abort)
    if (status !== undefined) return status
    const flags = flagsFor({ group: plan.body.group, app: plan.body.layer })
    const unknown = `${message}; the rollout may have started`
    throw new FleetError(code, `${unknown}; check with: fleetctl rollout status ${flags}`, { cause: error, detail })
  }
}

/** Returns undefined if the outcome stays unknown. Resubmitting is safe, because a ledger starts a plan only once. */
async function resubmit(
  context: Context,
  plan: Statement<Plan>,
  abort?: Statement<Order>,
): Promise<RolloutStatusView | undefined> {
  const { group, layer: app, generation } = plan.body
  const deadline = performance.now() + RESUBMIT_FOR_MS
  while (performance.now() < deadline) {
    await wait(RESUBMIT_PAUSE_MS, undefined, { signal: context.signal })
    try {
      return await postPlan(context, plan, abort)
    } catch (error) {
      const { code, detail } = toFleetError(error)
      if (detail.refused === 'replayed') {
        // This plan did start, and its rollout has already ended.
        const status = await readRollout(context, { group, app }).catch(() => undefined)
        if (status?.generation === generation) return status
      } else if (context.signal.aborted || code === 'conflict' || code === 'refused') throw error
    }
  }
  return undefined
}

/** Follows a submitted plan until it ends, unless `detach` is set. Returns the exit code. */
export async function followPlan(
  context: Context,
  { group, layer, generation }: Plan,
  status: RolloutStatusView,
  { detach, report }: { readonly detach?: true; readonly report?: Report | undefined },
): Promise<number> {
  if (detach !== true) return follow(context, { group, app: layer, generation, untilPaused: true, report })
  reportOr(context, report).detach(status)
  return 0
}
