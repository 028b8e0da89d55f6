import {
  type Authority,
  approvalsMissing,
  isUndeployment,
  type Plan,
  type RolloutStatusView,
  type Statement,
  toDocument,
  UNDEPLOY_VERSIONS,
} from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { describePlacement } from '../output/placement.ts'
import { plain, plural, span, stamp } from '../output/text.ts'
import { follow, type Report, reportOr } from './follow.ts'

/** Describes the effects of a plan beyond installing its image: removal, restart, preDeploy and placement. */
function effectsOf({ layer, version, purpose, placement, preDeploy }: Plan): string[] {
  if (isUndeployment(version))
    return [`removes ${layer} and ${version.endsWith(`:${UNDEPLOY_VERSIONS.purge}`) ? 'deletes' : 'keeps'} its data`]
  if (purpose === 'restart') return [`restarts ${layer}`]
  return [
    ...(preDeploy === true ? ["runs the release's preDeploy command first"] : []),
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

export const submitPlan = ({ client }: Context, plan: Statement<Plan>): Promise<RolloutStatusView> =>
  client.call('POST /v1/rollouts', { body: { statement: toDocument(plan.bytes) } })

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
