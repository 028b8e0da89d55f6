import { type Plan, type RolloutDraft, shortNameOf } from '../../../protocol/index.ts'
import { plural } from '../../output/text.ts'
import { lostBarriersOf } from './barriers.ts'

/** Warnings about a plan that is valid but risky, shown before it is signed. */
export function warnings(plan: Plan, draft: RolloutDraft): string[] {
  const size = plan.roster.length
  const found: string[] = []
  if (plan.coordination === 'local' && size > 1)
    found.push(`each of the ${size} hosts upgrades as soon as it gets the plan, so all may be down at the same time`)
  else if (plan.strategy === 'at-once' && size > 1) found.push(`all ${size} hosts go down at the same time`)
  else if (plan.strategy !== 'surge' && size > 2 && plan.maxUnavailable * 2 >= size)
    found.push(`${plan.maxUnavailable} of ${size} hosts may be down at once, which is half of them or more`)
  if (draft.unselected > 0 && draft.wholeHost !== true)
    found.push(
      `--select leaves out ${plural(draft.unselected, 'host')} of group ${plan.group}, but the image still becomes the whole group's target: hosts that join later will install it if they have layer ${plan.layer}`,
    )
  if (draft.down.length > 0) found.push(alreadyDown(plan, draft.down))
  for (const [zone, count] of plan.strategy === 'surge' ? [] : zonesAtRisk(plan, draft))
    found.push(`all ${count} hosts of zone ${zone} may be down at once; use --max-per-zone to set a limit`)
  if (plan.minHealthy === 0)
    found.push(
      'with --min-healthy 0s, an upgrade counts as successful as soon as the host is healthy, even if the program crashes a second later',
    )
  if (!plan.reversible && plan.followsIrreversible === undefined)
    found.push(
      'this image is irreversible: a host that fails stays on it, and the rollout is paused instead of rolled back',
    )
  else if (plan.previous === null)
    found.push('there is no image to go back to, so if the rollout fails it will be paused instead of rolled back')
  const others = plan.previous === null ? [] : draft.roster.filter(({ digest }) => runsOtherImage(plan, digest))
  if (plan.reversible && others.length > 0) {
    const back = draft.roster.find(({ digest }) => digest === plan.previous)?.version ?? shortNameOf(plan.previous!)
    found.push(
      `a rollback would move every host to ${back}, although ${others.length === 1 ? `${others[0]!.name} runs` : `${others.length} of them run`} a different image now`,
    )
  }
  if (plan.maxFailed > size)
    found.push(
      `the rollout can never roll back automatically: --max-failed is ${plan.maxFailed}, but there are only ${size} hosts`,
    )
  if (draft.lacking.length > 0) {
    const [{ layer, requires }] = draft.lacking as [RolloutDraft['lacking'][number]]
    const names = draft.lacking.slice(0, 3).map(({ name }) => name)
    found.push(
      `${draft.lacking.length} of ${size} hosts (${names.join(', ')}${draft.lacking.length > names.length ? ', ...' : ''}) will not be updated until their layer ${layer} runs image ${requires.slice(0, 12)}, which the new image requires`,
    )
  }
  const unsure = draft.lineage.filter(({ reversible }) => reversible === null)
  if (unsure.length > 0)
    found.push(
      `no reachable member knows whether ${unsure.map(({ version }) => version).join(', ')} may be skipped when upgrading; hosts on older images will skip it, even if it is a required upgrade step (a barrier)`,
    )
  if (plan.force) found.push('the image is activated even on hosts where it failed before (--force)')
  return [...found, ...milestoneWarnings(draft)]
}

/** Warns about the effects of the layer's earlier barriers and irreversible images. */
export const milestoneWarnings = (draft: RolloutDraft): string[] => [
  ...(draft.followsIrreversible === undefined
    ? []
    : [
        `hosts may have run the irreversible image ${draft.followsIrreversible} in an aborted rollout, so if this rollout fails it will be paused instead of rolled back`,
      ]),
  ...lostBarriersOf(draft).map(
    ({ version }) => `no reachable member has the barrier ${version}, so all hosts will skip it from now on (--force)`,
  ),
  ...barrierWarnings(draft),
]

const barrierWarnings = ({ layer, expiringBarriers = [] }: RolloutDraft): string[] =>
  expiringBarriers.map(({ version, expired, hosts }) => {
    const who = `${plural(hosts.length, 'host')} (${hosts.slice(0, 3).join(', ')}${hosts.length > 3 ? ', ...' : ''})`
    return expired
      ? `barrier ${version} (a version that every host must upgrade through) is no longer in the history of layer ${layer}, so ${who} might miss it; upgrade fleetd on each host first`
      : `barrier ${version} is a required upgrade step, but may soon be dropped from the limited history of layer ${layer}, and ${who} would then skip it; upgrade fleetd on each host, or let it catch up, before you start more rollouts`
  })

/** Whether a host runs neither the plan's image nor the one that an undo would restore. */
const runsOtherImage = ({ image, previous }: Plan, digest: RolloutDraft['roster'][number]['digest']): boolean =>
  digest !== null && digest !== image && digest !== previous

export function alreadyDown({ maxUnavailable }: Plan, down: RolloutDraft['down']): string {
  const names = down.slice(0, 3).map(({ name }) => name)
  const who = `${names.join(', ')}${down.length > names.length ? ', ...' : ''}`
  const left = maxUnavailable - down.length
  return `${down.length} ${down.length === 1 ? 'host is' : 'hosts are'} down (${who}) and ${down.length === 1 ? 'counts' : 'count'} against the disruption budget of ${maxUnavailable}: ${
    left > 0
      ? `only ${left} can be updated at a time`
      : 'no host can be updated until enough of them are back, or no longer count as unavailable'
  }`
}

/** Lists the multi-host zones whose hosts the plan could all take down at once. Empty if there is only one zone. */
function zonesAtRisk({ maxUnavailable, zones }: Plan, { roster }: RolloutDraft): [string, number][] {
  const counts = new Map<string, number>()
  for (const { zone } of roster) counts.set(zone, (counts.get(zone) ?? 0) + 1)
  if (counts.size < 2) return []
  const most = Math.min(maxUnavailable, zones?.cap ?? maxUnavailable)
  return [...counts].filter(([, count]) => count > 1 && count <= most)
}
