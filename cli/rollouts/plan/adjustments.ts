import { amountOf, LIMITS, type NodeId, type Plan } from '../../../protocol/index.ts'
import { plain } from '../../output/text.ts'
import { type PlanRequest, waveEnds } from './compose.ts'

type Request = Omit<PlanRequest, 'window'> & { readonly select?: Readonly<Record<string, string>> }

/** Warnings about what the operator asked for and the plan does not say. */
export function adjustments(
  { select = {}, maxUnavailable, canary, waves = [], orderBy }: Request,
  plan: Plan,
  tagsOf: (node: NodeId) => Readonly<Record<string, string>>,
): string[] {
  const size = plan.roster.length
  const found: string[] = []
  if (Object.keys(select).length > 0 && plan.select === undefined)
    found.push(
      `hosts cannot evaluate --select, so the plan binds only the hosts that match now, and none that joins later; use RE2 syntax (no look-around or back-references), at most ${LIMITS.tagPattern} characters a pattern, and a daemon newer than 0.1`,
    )
  if (maxUnavailable === '0%') found.push('max-unavailable is raised from 0% to 1 host, or no host could upgrade')
  // A budget above the number of hosts is an upper bound that still holds.
  const wanted = Math.min(amountOf(maxUnavailable ?? 1, size), size)
  if (plan.maxUnavailable < wanted)
    found.push(
      `max-unavailable is lowered from ${maxUnavailable} to ${plan.maxUnavailable}, the policy's budget for group ${plan.group}`,
    )
  if (canary !== undefined && plan.canary < canary)
    found.push(`canary is lowered from ${canary} to ${plan.canary}, the number of hosts in the plan`)
  if (waves.length > 0 && !isKept(waves, plan.waves))
    found.push(
      `waves ${waves.join(',')} become ${plan.waves.join(',')}: each is a total of hosts, above the one before and at most ${size}`,
    )
  if (orderBy !== undefined && !plan.roster.some(node => Object.hasOwn(tagsOf(node), orderBy)))
    found.push(`order-by has no effect: no host of the plan has the tag ${plain(orderBy)}`)
  return found
}

const isKept = (wanted: readonly (number | string)[], planned: readonly number[]): boolean =>
  waveEnds(wanted, planned.at(-1) ?? 0).every((end, at) => end === planned[at])
