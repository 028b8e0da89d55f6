import {
  type Barrier,
  barriersAhead,
  FleetError,
  INSTALLED_SYSTEM,
  type Plan,
  type RolloutDraft,
} from '../../../protocol/index.ts'

/** Lists the barriers that hosts of the draft must install first, each with the names of those hosts. */
export function barriersOnTheWay(
  { image, roster }: RolloutDraft,
  { lineage, milestones }: Pick<RolloutDraft, 'milestones'> & { readonly lineage: Readonly<Plan['lineage']> },
): (Barrier & { readonly hosts: string[] })[] {
  const found = new Map<string, Barrier & { hosts: string[] }>()
  for (const { name, digest } of roster) {
    if (digest === null || digest === INSTALLED_SYSTEM) continue
    for (const barrier of barriersAhead({ image: image.digest, lineage, milestones }, digest)) {
      if (!found.has(barrier.image)) found.set(barrier.image, { ...barrier, hosts: [] })
      found.get(barrier.image)!.hosts.push(name)
    }
  }
  return [...found.values()]
}

/** The barriers that hosts of the draft need, but that no reachable member has. */
export const lostBarriersOf = (draft: RolloutDraft): ReturnType<typeof barriersOnTheWay> =>
  barriersOnTheWay(draft, draft).filter(({ image }) => draft.lostBarriers?.includes(image))

/**
 * Returns the earlier images to list in a plan. Throws `refused` if a host needs a barrier that is lost, unless `force`
 * is set. That image then stops being a barrier.
 */
export function upgradePathOf(draft: RolloutDraft, force: boolean): Pick<Plan, 'lineage' | 'milestones'> {
  const lost = lostBarriersOf(draft)
  if (lost[0] !== undefined && !force) {
    const { version, hosts } = lost[0]
    throw new FleetError(
      'refused',
      `cannot roll out ${draft.image.version}: ${hosts[0]} must first install the barrier ${version}, which no reachable member has; start a host that has it, build or import it again, or use --force to let all hosts skip it`,
    )
  }
  const isBarrier = ({ image, barrier }: Plan['lineage'][number]): boolean =>
    barrier && !lost.some(each => each.image === image)
  return {
    lineage: draft.lineage.map(past => ({ image: past.image, version: past.version, barrier: isBarrier(past) })),
    ...(draft.milestones && { milestones: draft.milestones.map(past => ({ ...past, barrier: isBarrier(past) })) }),
  }
}
