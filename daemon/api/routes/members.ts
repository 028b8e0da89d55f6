import { type MembersResult, type MemberView, millis, type NodeId } from '../../../protocol/index.ts'
import { leadMs } from '../../base/clock.ts'
import { promisesOf } from '../../host/promises/index.ts'
import { instancesOf, scrapeTargets } from '../../host/services/index.ts'
import type { HostDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { changeTags, forceLeave, joinFleet, type MemberActionDeps } from './member-actions.ts'
import { watchMembers } from './member-changes.ts'
import { memberFinder } from './member-finder.ts'
import { estimatedRtt, rttOf } from './rtt.ts'

interface Deps extends MemberActionDeps {
  readonly host: Pick<HostDeps, 'promises'>
}

/** Routes for members, their services, host promises and round-trip times. */
export function memberHandlers(deps: Deps) {
  const { network } = deps.cluster
  const { members, find } = memberFinder(deps.cluster)
  const instances = (only: { service?: string | undefined; group?: string | undefined }) =>
    instancesOf(members().members()).filter(
      ({ service, group }) => service === (only.service ?? service) && group === (only.group ?? group),
    )

  const listMembers = (): MembersResult => {
    const all = members().members()
    const me = all.find(member => member.id === network.self)
    const lead = leadMs(deps.node.now)
    const views = all.map(
      (member): MemberView => ({
        id: member.id,
        name: member.name,
        addrs: member.addresses,
        status: member.status,
        class: member.class,
        zone: member.zone,
        group: member.group,
        tags: { ...member.tags },
        epoch: member.epoch,
        layers: member.layers,
        services: member.services,
        health: member.health,
        reason: member.reason,
        taint: member.taint,
        drained: member.drained,
        rttMs: member.id === network.self ? null : member.rttMs,
        ...(member.replaces === null ? {} : { replaces: member.replaces.node }),
        ...(member.duplicated ? { duplicated: true } : {}),
        ...(member.needsUpgrade === undefined ? {} : { needsUpgrade: member.needsUpgrade }),
        estimatedRttMs: estimatedRtt(me, member),
        version: member.version,
        features: member.features,
        ...(member.memory === undefined ? {} : { memory: member.memory }),
        since: millis(Math.max(0, member.since - lead)),
      }),
    )
    return { members: views.sort((a, b) => (a.name < b.name ? -1 : a.name > b.name ? 1 : a.id < b.id ? -1 : 1)) }
  }

  return {
    'GET /v1/members': listMembers,
    async 'GET /v1/members/watch'(_request, update, signal) {
      for await (const change of watchMembers(async () => listMembers().members, signal)) await update(change)
      return undefined
    },
    'GET /v1/services': ({ query }) => ({ services: instances(query) }),
    'GET /v1/sd/prometheus': ({ query }) => scrapeTargets(instances(query)),
    'GET /v1/promises'({ query }) {
      const node = query.node === undefined ? undefined : find(query.node).id
      return { promises: promisesOf(members().members()).filter(each => node === undefined || each.node === node) }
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
