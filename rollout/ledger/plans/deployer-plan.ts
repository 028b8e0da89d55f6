import type { NodeId, Plan } from '../../../protocol/index.ts'
import { appState } from '../state/read.ts'
import type { LedgerValue, PlanLookup } from '../state/value.ts'

const HOUR_MS = 3_600_000
/**
 * The longest deadline that a deployer may set. The deadline is capped because a host can keep its permit that long,
 * even after an abort.
 */
const MAX_DEADLINE_MS = HOUR_MS
/** The longest soak that a deployer may set. Soaks are capped because the app's hosts cannot reboot during one. */
const MAX_SOAK_MS = 24 * HOUR_MS

/**
 * Describes the first built-in limit that a deployer's plan exceeds, if any. These limits keep a deployer from blocking
 * other apps.
 */
export function overDeployerLimits({ coordination, deadline, minHealthy, soak, analysis }: Plan): string | undefined {
  if (coordination === 'local') return "bypass the group's ledger with coordination: local"
  if (Math.max(deadline, minHealthy) > MAX_DEADLINE_MS) return 'set a deadline or minHealthy of more than 1h'
  return Math.max(soak, analysis) > MAX_SOAK_MS ? 'set a soak or analysis of more than 24h' : undefined
}

/**
 * Checks a deployer's plan for a generation, host or earlier image that fleetd would not have put in it, and describes
 * the first one found. `value` must be freshly read from a quorum.
 */
export function unlikeDraft(
  plan: Plan,
  value: LedgerValue,
  members: readonly NodeId[],
  plans: PlanLookup,
): string | undefined {
  if (plan.generation !== value.generation + 1) return `skip generations (expected ${value.generation + 1})`
  const known = new Set(members)
  const stranger = plan.roster.find(node => !known.has(node))
  if (stranger !== undefined) return `name ${stranger}, which is not a member of the group`
  // The plan may name as earlier images only those in the layer's history and its plans. Otherwise a deployer could
  // make outdated hosts install any image, by marking it as a required intermediate step.
  const { history } = appState(value, plan.layer)
  const listedBy = (body: Plan | undefined) => [...(body?.lineage ?? []), ...(body?.milestones ?? [])]
  const past = [...history, ...history.flatMap(each => listedBy(plans(each.plan)?.body))]
  const foreign = listedBy(plan).find(({ image }) => !past.some(each => each.image === image))
  return foreign && `list ${foreign.image.slice(0, 12)} as an earlier image of layer ${plan.layer}`
}
