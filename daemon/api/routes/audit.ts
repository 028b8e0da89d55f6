import { type AuditEntryView, isReachable, type NodeId, toDocument } from '../../../protocol/index.ts'
import { causesOf } from '../../../rollout/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { ApiHandlers } from '../http/index.ts'
import { memberFinder } from './member-finder.ts'

const DEFAULT_LIMIT = 50

/** Routes for audit logs. If no node is given, reads use the local log, and verification covers all live members. */
export function auditHandlers({ cluster }: ServerDeps) {
  const { auditor } = cluster
  const { self } = cluster.network
  const { list, find, nameOf } = memberFinder(cluster)
  const nodeOf = (reference: string | undefined): NodeId => (reference === undefined ? self : find(reference).id)
  const reachable = (): NodeId[] =>
    list()
      .filter(member => member.id === self || isReachable(member))
      .map(member => member.id)

  return {
    async 'GET /v1/audit'({ query }, signal) {
      const { since, limit = DEFAULT_LIMIT, kind } = query
      const node = nodeOf(query.node)
      const from = { entry: since === undefined ? 1 : since + 1, line: 0 }
      const entries: AuditEntryView[] = []
      for await (const entry of auditor.entries(node, from, signal)) {
        if (kind !== undefined && entry.kind !== kind) continue
        if (since !== undefined && entry.seq <= since) continue
        entries.push(entry)
        if (since !== undefined && entries.length === limit) break
        if (entries.length > limit) entries.shift()
      }
      return { node, name: nameOf(node), entries }
    },
    async 'GET /v1/audit/verify'({ query }, signal) {
      const examined = await auditor.examine(query.node === undefined ? reachable() : [nodeOf(query.node)], signal)
      return { logs: examined.map(log => ({ name: nameOf(log.node), ...log })) }
    },
    async 'GET /v1/audit/export'({ query }, signal) {
      const node = nodeOf(query.node)
      const from = { entry: query.entry ?? 1, line: query.line ?? 0 }
      const isFirstPage = from.entry === 1 && from.line === 0
      const heads = isFirstPage ? (await auditor.headsOf(node, signal)).envelopes.map(toDocument) : []
      const { lines, next } = await auditor.page(node, from, signal)
      return { node, name: nameOf(node), fleet: cluster.trust.demand().fleet, lines, next, heads: [...new Set(heads)] }
    },
    async 'GET /v1/why/:node'({ params }, signal) {
      const node = nodeOf(params.node)
      const entries = []
      for await (const entry of auditor.entries(node, { entry: 1, line: 0 }, signal)) entries.push(entry)
      const reported = cluster.members()?.find(node)?.layers ?? []
      // Add stopped apps from the audit log, because the host no longer reports their layers.
      const stops = entries.filter(({ kind, detail }) => kind === 'activated' && detail.image === '')
      const layers = new Set([...reported.map(({ layer }) => layer), ...stops.map(({ subject }) => subject)])
      return { node, name: nameOf(node), causes: causesOf(entries, [...layers]) }
    },
  } satisfies Partial<ApiHandlers>
}
