import { type Millis, type NodeId, type Plan, type RolloutDraft, shortNameOf } from '../../../protocol/index.ts'
import { plain, plural, span, stamp } from '../../output/text.ts'
import { barriersOnTheWay } from './barriers.ts'
import { ASSUMED_START_MS, type Estimate } from './estimate.ts'

/** The --dry-run report: which hosts a plan affects, how many at once, and for how long. */
export function blastRadius(plan: Plan, draft: RolloutDraft, time: Estimate, warned: readonly string[]): string {
  const roster = inOrder(plan, draft)
  const already = roster.filter(entry => entry.digest === plan.image).length
  const zones = new Set(roster.map(entry => entry.zone)).size
  const wide = Math.max(...roster.map(entry => entry.name.length))
  const share = Math.round((plan.maxUnavailable * 100) / roster.length)
  return [
    `generation ${plan.generation} of group ${plan.group} would update layer ${plan.layer} to ${plan.version}`,
    `  ${plural(roster.length, 'node')} in ${plural(zones, 'zone')}, ${already} already up to date; ${plan.strategy === 'surge' ? `at most ${plan.maxUnavailable} new hosts created at once, none down` : `at most ${plan.maxUnavailable} down at once (${share} %)`}${plan.zones === null ? '' : `, ${plan.zones.cap} in one zone`}`,
    `  ${strategyText(plan)}; rolls back after ${plural(plan.maxFailed, 'failure')}; each host has ${span(plan.deadline)} to start and stay healthy for ${span(plan.minHealthy)}`,
    `  takes about ${span(time.likely)} if nothing fails and each host starts in ${span(ASSUMED_START_MS)}; at most ${span(time.atMost)}`,
    ...windows(plan, time),
    ...barriers(plan, draft),
    `  rollback target: ${plan.reversible ? (draft.roster.find(entry => entry.digest === plan.previous)?.version ?? (plan.previous === null ? 'none (no previous image)' : shortNameOf(plan.previous))) : `none (${plan.followsIrreversible ?? 'the image'} is irreversible)`}`,
    ...warned.map(warning => `  warning: ${warning}`),
    ...roster.map(
      (entry, at) =>
        `  ${String(at + 1).padStart(4)}  ${entry.name.padEnd(wide)}  ${entry.zone}  ${entry.version ?? (draft.wholeHost === true ? 'installed' : 'empty')}${stage(plan, at)}`,
    ),
    ...draft.excluded.map(entry => `  skip  ${entry.name}: ${entry.reason}`),
    'Nothing was submitted (--dry-run).',
  ]
    .map(line => line.split('\n').map(plain).join('\n'))
    .join('\n')
}

export function inOrder(plan: Plan, draft: RolloutDraft): RolloutDraft['roster'] {
  const entries = new Map<NodeId, RolloutDraft['roster'][number]>(draft.roster.map(entry => [entry.node, entry]))
  return plan.roster.map(node => entries.get(node)!)
}

function strategyText(plan: Plan): string {
  const soak = plan.soak === 0 ? '' : `, then ${span(plan.soak)} of soak`
  const after = plan.analysis === 0 ? '' : `; monitored for ${span(plan.analysis)} after the last host is updated`
  const stages =
    plan.canary > 0
      ? `, ${plan.canary} first${soak}`
      : plan.waves.length > 0
        ? ` of ${plan.waves.map((end, at) => end - (plan.waves[at - 1] ?? 0)).join(', ')}${soak} after each`
        : ''
  return `${plan.strategy}${stages}${after}`
}

const stage = (plan: Plan, at: number): string =>
  at < plan.canary ? '  (canary)' : plan.waves.length > 0 ? `  (wave ${plan.waves.findIndex(end => at < end) + 1})` : ''

/** Reports the hosts that must first install a barrier image, which is a version that upgrades may not skip. */
function barriers(plan: Plan, draft: RolloutDraft): string[] {
  const needed = barriersOnTheWay(draft, plan)
  const behind = new Set(needed.flatMap(({ hosts }) => hosts)).size
  return behind === 0
    ? []
    : [
        `  ${plural(behind, 'node')} ${behind === 1 ? 'is' : 'are'} on an older image, and must first upgrade through ${needed.map(({ version }) => version).join(', ')}`,
      ]
}

function windows(plan: Plan, { begins }: Estimate): string[] {
  if (plan.windows.length === 0) return []
  const list = plan.windows.map(({ cron, duration, zone }) => `${cron} for ${span(duration)}, ${zone}`).join('; or ')
  const date = (time: Millis): string => stamp(time)
  return [
    `  hosts upgrade only within ${list}; ${begins === null ? 'the window never opens' : `the earliest start is ${date(begins)}`}`,
  ]
}
