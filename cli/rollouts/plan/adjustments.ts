import { amountOf, LIMITS, type NodeId, type Plan } from '../../../protocol/index.ts'
import { plain } from '../../output/text.ts'
import { type PlanRequest, waveEnds } from './compose.ts'

type Request = Omit<PlanRequest, 'window'> & { readonly select?: Readonly<Record<string, string>> }

/** Returns a warning for each requested setting that the plan changes or ignores. */
export function adjustments(
  { select = {}, maxUnavailable, canary, waves = [], orderBy }: Request,
  plan: Plan,
  tagsOf: (node: NodeId) => Readonly<Record<string, string>>,
): string[] {
  const size = plan.roster.length
  const found: string[] = []
  if (Object.keys(select).length > 0 && plan.select === undefined)
    found.push(
      `hosts cannot evaluate --select themselves, so it applies only to current members, and hosts that join later will not get this plan; to include them, use RE2 syntax (no look-around or back-references), keep each pattern within ${LIMITS.tagPattern} characters, and use a daemon newer than 0.1`,
    )
  if (maxUnavailable === '0%')
    found.push('max-unavailable is raised from 0% to 1 host, because otherwise no host could upgrade')
  // Capping max-unavailable at the number of hosts needs no warning, because it does not change the rollout.
  const wanted = Math.min(amountOf(maxUnavailable ?? 1, size), size)
  if (plan.maxUnavailable < wanted)
    found.push(
      `max-unavailable is lowered from ${maxUnavailable} to ${plan.maxUnavailable}, the policy's budget for group ${plan.group}`,
    )
  if (canary !== undefined && plan.canary < canary)
    found.push(`canary is lowered from ${canary} to ${plan.canary}, the number of hosts in the plan`)
  if (waves.length > 0 && !isKept(waves, plan.waves))
    found.push(
      `waves ${waves.join(',')} are adjusted to ${plan.waves.join(',')}: waves are cumulative host counts, which must increase and be at most ${size}`,
    )
  if (orderBy !== undefined && !plan.roster.some(node => Object.hasOwn(tagsOf(node), orderBy)))
    found.push(`order-by has no effect: no host in the plan has the tag ${plain(orderBy)}`)
  return found
}

const isKept = (wanted: readonly (number | string)[], planned: readonly number[]): boolean =>
  waveEnds(wanted, planned.at(-1) ?? 0).every((end, at) => end === planned[at])
