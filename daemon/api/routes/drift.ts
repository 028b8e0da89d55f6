import { type DriftReport, type DriftReportView, isReachable, type NodeId } from '../../../protocol/index.ts'
import { divergenceOf, type LayerDivergence, targetsOf } from '../../../rollout/index.ts'
import { ledgersAhead } from '../../ledger/index.ts'
import { observeLayer } from '../../rollout/apps/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

/** Routes for drift, taints, hotfixes and evidence. */
export function driftHandlers({ cluster, host, rollouts }: ServerDeps) {
  const orders = rollouts.nodeOrders
  const { self } = cluster.network
  const { list, find, nameOf } = memberFinder(cluster)
  const nodeOf = (reference: string | undefined): NodeId => (reference === undefined ? self : find(reference).id)
  const view = (node: NodeId, kept: DriftReport): DriftReportView => ({ node, name: nameOf(node), ...kept })

  /**
   * Compares each layer of a group with its target image, or returns undefined if the group is unknown. Without a
   * quorum, uses the cached group ledger. If this host has since run a rollout by itself, its local ledger is used for
   * that layer.
   */
  async function layersOf(name: string, signal: AbortSignal): Promise<LayerDivergence[] | undefined> {
    const read = await rollouts.groups.read(name, signal).catch(() => null)
    const value = read ?? rollouts.groups.known(name)
    const local = new Map(read === null ? ledgersAhead(rollouts.localLedgers(), name, value) : [])
    if (value === undefined && local.size === 0) return undefined
    const members = list().filter(({ group, status }) => group === name && status !== 'left')
    const { blockersOf } = rollouts.rollouts
    const reported = members.flatMap(member => member.layers.map(({ layer }) => layer))
    const shared = value === undefined ? [] : [...Object.keys(targetsOf(value)), ...reported]
    return Promise.all(
      [...new Set([...shared, ...local.keys()])].sort().map(async layer => {
        const own = local.get(layer)
        const group = own
          ? { value: own.value, members: members.filter(({ id }) => id === self), plan: own.plans, blockersOf }
          : { value: value!, members, plan: rollouts.plans.get, blockersOf }
        const { app, involved } = await observeLayer(layer, group, rollouts.appPeers, {
          asks: 'off-target',
          signal,
        })
        return divergenceOf(app, involved)
      }),
    )
  }

  return {
    async 'POST /v1/marks'({ body }, signal) {
      const { node, kept } = await orders.give(body.statement, signal)
      return view(node, kept)
    },
    async 'GET /v1/drift'({ query }, signal) {
      const node = nodeOf(query.node)
      return view(node, await orders.report(node, signal))
    },
    async 'POST /v1/drift'({ body }, signal) {
      const node = nodeOf(body.node)
      return view(node, await orders.scan(node, signal))
    },
    'GET /v1/evidence': ({ query }, signal) =>
      host.evidence.list(query.node === undefined ? undefined : find(query.node).id, signal),
    'GET /v1/evidence/:digest': ({ params }, signal) => host.evidence.get(params.digest, signal),
    async 'GET /v1/divergence'(_request, signal) {
      const members = list()
      const groups = [...new Set(members.map(({ group }) => group))].sort()
      const found = await Promise.all(groups.map(group => layersOf(group, signal)))
      return {
        layers: found.flatMap(layers => layers ?? []),
        unknown: groups.filter((_, at) => found[at] === undefined),
      }
    },
    async 'GET /v1/hotfixes'(_request, signal) {
      const nodes = list()
        .filter(member => member.taint.includes('hotfix') && (member.id === self || isReachable(member)))
        .map(member => member.id)
      const answers = await Promise.allSettled(nodes.map(node => orders.report(node, signal)))
      const named = (node: NodeId) => ({ node, name: nameOf(node) })
      return {
        hotfixes: answers.flatMap((answer, at) =>
          answer.status === 'rejected'
            ? []
            : answer.value.layers.flatMap(({ layer, marks }) =>
                marks.filter(({ why }) => why === 'hotfix').map(mark => ({ ...named(nodes[at]!), layer, mark })),
              ),
        ),
        silent: nodes.filter((_, at) => answers[at]!.status === 'rejected').map(named),
      }
    },
  } satisfies Partial<ApiHandlers>
}
