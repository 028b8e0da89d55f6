import type { NodeId } from '../../../protocol/index.ts'
import { mapInTurns, nextTurn } from '../../base/turns.ts'
import { promisesOf } from '../../host/promises/index.ts'
import { instancesInTurns, scrapeTargets } from '../../host/services/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { changeTags, forceLeave, joinFleet } from './member-actions.ts'
import { watchMembers } from './member-changes.ts'
import { memberFinder } from './member-finder.ts'
import { memberViews, watchedViews } from './member-views.ts'
import { rttOf } from './rtt.ts'

/** Routes for members, their services, host promises and round-trip times. */
export function memberHandlers(deps: ServerDeps) {
  const { network } = deps.cluster
  const { members, list, find } = memberFinder(deps.cluster)
  const source = { self: network.self, members: list, now: deps.node.now }
  const instances = async (only: { service?: string | undefined; group?: string | undefined }) =>
    (await instancesInTurns(list())).filter(
      ({ service, group }) => service === (only.service ?? service) && group === (only.group ?? group),
    )

  return {
    'GET /v1/members': async () => ({ members: await memberViews(source) }),
    async 'GET /v1/members/watch'(_request, update, signal) {
      for await (const change of watchMembers(watchedViews(source), signal)) await update(change).then(nextTurn)
      return undefined
    },
    'GET /v1/services': async ({ query }) => ({ services: await instances(query) }),
    'GET /v1/sd/prometheus': async ({ query }) =>
      (await mapInTurns(await instances(query), instance => scrapeTargets([instance]))).flat(),
    'GET /v1/promises'({ query }) {
      const node = query.node === undefined ? undefined : find(query.node).id
      return { promises: promisesOf(list()).filter(each => node === undefined || each.node === node) }
    },
    async 'POST /v1/promises/:name/report'({ params, body }) {
      await deps.host.promises.report(params.name, body.problem ?? null)
      return {}
    },
    'GET /v1/rtt'({ query: { from, to } }) {
      const view = (id: NodeId) => members().find(id)!
      return rttOf(network.self, view(find(from).id), view(to === undefined ? network.self : find(to).id))
    },
    'POST /v1/join': ({ body }, signal) => joinFleet(deps, body, signal),
    'POST /v1/force-leave'({ body }) {
      forceLeave(deps, body.node, body.prune)
      return {}
    },
    'POST /v1/tags': ({ body }) => changeTags(deps, body),
  } satisfies Partial<ApiHandlers>
}
