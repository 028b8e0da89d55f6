import type { Divergence, Standing } from '../../protocol/api/index.ts'
import { toFleetError } from '../../protocol/errors.ts'
import { isReachable } from '../../protocol/identity/member-status.ts'
import { problemText } from '../../protocol/rollouts/host-causes.ts'
import type { Context } from '../context.ts'
import { plural, short } from '../output/text.ts'
import { hasEnded } from '../rollouts/find.ts'
import { diagnoseMember } from './members.ts'
import { type Check, checkFailed, type Facts, type Finding, names, unreadableIn } from './types.ts'

/** Fetches how hosts differ from their target images. Never throws, so that a failure cannot stop the other checks. */
export const gatherTargets = (client: Context['client']): Promise<NonNullable<Facts['targets']>> =>
  client.call('GET /v1/divergence').catch((error: unknown) => ({ error: toFleetError(error).message }))

/** A set of live hosts that do not run a layer's target image, all for the same reason. */
interface OffTarget extends Standing {
  readonly hosts: string[]
  readonly target: string
}

const writtenOff = ({ members, ledgers }: Facts): Facts['members'] =>
  members.filter(
    member =>
      isReachable(member) &&
      ledgers.some(({ group, ledger }) => group === member.group && ledger?.fenced.includes(member.id)),
  )

const returnedAfterWriteOff = (facts: Facts): Finding[] =>
  writtenOff(facts).map(member => {
    const { name, problem, remedy, command } = diagnoseMember(facts, member)
    const mend = `The host was declared lost, but is running: ${remedy}`
    return { severity: 'problem', what: `${name} ${problem}`, mend, run: command! }
  })

function offTarget(facts: Facts): OffTarget[] {
  const { targets, members, releases } = facts
  if (targets === undefined || 'error' in targets) return []
  const live = new Set(members.filter(isReachable).map(({ id }) => id))
  for (const { id } of writtenOff(facts)) live.delete(id)
  const found = new Map<string, OffTarget>()
  for (const layer of targets.layers) {
    const { group, wanted, stragglers } = layer
    // Skip hosts that other checks report: `releases` covers refused apps, and `settings` covers pending restarts.
    const refusals = releases.find(each => each.app === layer.layer && each.group === group)?.refusals ?? []
    for (const { node, name, digest, reason, state = 'held', remedy } of stragglers) {
      if (!live.has(node) || wanted === null || digest === wanted.digest) continue
      if (refusals.some(refusal => refusal.name === name)) continue
      const key = JSON.stringify([group, layer.layer, state, reason])
      if (!found.has(key)) found.set(key, { state, reason, remedy, hosts: [], target: targetText(layer) })
      found.get(key)!.hosts.push(name)
    }
  }
  return [...found.values()]
}

/** Lists live hosts that already run an unfinished rollout's image. The divergence API does not report them. */
function ahead({ targets, members, rollouts }: Facts): OffTarget[] {
  if (targets === undefined || 'error' in targets) return []
  return targets.layers.flatMap((found): OffTarget[] => {
    const { group, layer, wanted } = found
    const rollout = rollouts.find(each => each.group === group && (each.app ?? layer) === layer && !hasEnded(each))
    if (wanted === null || rollout?.image == null || rollout.image.digest === wanted.digest) return []
    const { generation, phase, image } = rollout
    const hosts = members
      .filter(member => member.group === group && isReachable(member))
      .filter(({ layers }) => layers.some(each => each.layer === layer && each.digest === image.digest))
      .map(({ name }) => name)
    const reason = problemText({ code: 'rollout', generation, phase, runs: image.version })
    return hosts.length === 0 ? [] : [{ state: 'rollout', reason, hosts, target: targetText(found) }]
  })
}

const targetText = ({ group, layer, wanted }: Divergence['layers'][number]): string =>
  `${wanted!.version ?? short(wanted!.digest)}, the target of layer ${layer} in group ${group}`

const describe = ({ hosts, target, reason }: OffTarget): string =>
  `${names(hosts)} ${hosts.length === 1 ? 'does' : 'do'} not run ${target}: ${reason}`

const needsOperator = ({ state }: OffTarget): boolean => state !== 'rollout' && state !== 'converging'

function findingOf(off: OffTarget): Finding {
  const isStuck = off.state === 'stuck'
  return {
    severity: isStuck ? 'problem' : 'warning',
    what: describe(off),
    mend: isStuck
      ? 'Fix the cause. The host then updates to its target image automatically.'
      : 'The host will not update until an operator acts, for example by starting a new rollout that includes it.',
    run: off.remedy ?? `fleetctl rollout explain ${off.hosts[0]}`,
  }
}

function unchecked({ targets }: Facts): Finding[] {
  if (targets === undefined || !('error' in targets)) return []
  return [checkFailed(`failed to check whether the members run their target images: ${targets.error}`)]
}

export const TARGETS: Check = {
  name: 'targets',
  inspect: facts => [
    ...unchecked(facts),
    ...returnedAfterWriteOff(facts),
    ...offTarget(facts)
      .filter(needsOperator)
      .map(off => findingOf(off)),
  ],
  pending: facts => [...ahead(facts), ...offTarget(facts).filter(off => !needsOperator(off))].map(describe),
  good({ targets }) {
    if (targets === undefined || 'error' in targets)
      return { skipped: 'this daemon cannot compare hosts with their target images' }
    const { layers, unknown } = targets
    if (unknown.length > 0) return unreadableIn(unknown)
    const wanted = layers.filter(layer => layer.wanted !== null)
    if (wanted.length === 0) return 'no rollout has completed yet'
    const unselected = wanted.reduce((sum, layer) => sum + (layer.unselected ?? 0), 0)
    const others = unselected === 0 ? '' : `, except ${unselected} that the rollout did not select`
    return `every live member runs its target image${others} (${plural(wanted.length, 'layer')} checked)`
  },
}
