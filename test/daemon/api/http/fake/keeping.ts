import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import { createAuditCheck, FleetError, type Millis, openNodeOrder, readLine } from '../../../../../protocol/index.ts'
import type { Ground } from './fake.ts'
import { divergenceFrom, EVIDENCE, KEPT } from './samples.ts'

/** Fake routes for divergence, evidence and the audit log. */
export const keepingCalls = ({ fake, trip, demand }: Ground) =>
  ({
    async 'POST /v1/marks'({ body: { statement } }) {
      trip()
      const { body } = openNodeOrder(demand(), statement, Date.now() as Millis)
      if (fake.refuseOrder !== undefined) throw fake.refuseOrder
      fake.nodeOrders.push(body)
      if (body.act === 'drain')
        fake.drain = {
          act: 'stay',
          token: 7,
          since: 1_700_000_000_000 as Millis,
          reason: body.reason,
          by: '',
          failure: '',
          waitingFor: '',
        }
      if (body.act === 'undrain') fake.drain = null
      return {
        node: body.node,
        name: fake.members.find(member => member.id === body.node)!.name,
        layers: [KEPT],
        drain: fake.drain,
        consent: null,
        drainFailure: '',
      }
    },
    async 'GET /v1/drift'() {
      trip()
      return { node: fake.id, name: 'alpha', layers: [KEPT], drain: fake.drain, consent: null, drainFailure: '' }
    },
    async 'POST /v1/drift'() {
      trip()
      return {
        node: fake.id,
        name: 'alpha',
        drain: null,
        consent: null,
        drainFailure: '',
        layers: [{ ...KEPT, marks: [], compared: { ...KEPT.compared!, differences: [], total: 0 } }],
      }
    },
    async 'GET /v1/evidence'() {
      trip()
      const { format, image, slot, program, health, log, drift, ...summary } = EVIDENCE
      return { evidence: [{ digest: KEPT.image!, bytes: 900, holders: ['alpha', 'beta', 'gamma'], ...summary }] }
    },
    async 'GET /v1/evidence/:digest'({ params: { digest } }) {
      trip()
      if (!KEPT.image!.startsWith(digest)) throw new FleetError('not-found', `no evidence ${digest}`)
      return { digest: KEPT.image!, evidence: EVIDENCE }
    },
    async 'GET /v1/divergence'() {
      trip()
      return fake.divergence ?? divergenceFrom(fake.id)
    },
    async 'GET /v1/hotfixes'() {
      trip()
      const hotfixes = KEPT.marks.map(mark => ({ node: fake.id, name: 'alpha', layer: 'app', mark }))
      return { hotfixes, silent: [{ node: fake.id, name: 'beta' }] }
    },
    async 'GET /v1/audit'({ query: { since = 0, limit = 50, kind } }) {
      trip()
      const entries = fake.log
        .flatMap(line => {
          const { entry, actual } = readLine(line)
          return entry === undefined ? [] : [{ ...entry, hash: actual }]
        })
        .filter(entry => entry.seq > since && (kind === undefined || entry.kind === kind))
      return { node: fake.id, name: 'alpha', entries: entries.slice(-limit) }
    },
    async 'GET /v1/audit/verify'() {
      trip()
      const check = createAuditCheck(fake.id, [])
      for (const line of fake.log) check.take(line)
      return { logs: [{ node: fake.id, name: 'alpha', witnesses: 0, error: null, ...check.end() }] }
    },
    async 'GET /v1/audit/export'({ query }) {
      const from = { entry: query.entry ?? 1, line: query.line ?? 0 }
      trip()
      const [line] = fake.log.slice(from.line)
      const next = from.line + 1 < fake.log.length ? { entry: from.entry, line: from.line + 1 } : null
      const { fleet } = demand()
      return { node: fake.id, name: 'alpha', fleet, heads: [], lines: line === undefined ? [] : [line], next }
    },
    async 'GET /v1/why/:node'() {
      trip()
      const entries = fake.log.flatMap(line => readLine(line).entry ?? [])
      return { node: fake.id, name: 'alpha', causes: [{ layer: 'app', steps: entries.toReversed() }] }
    },
  }) satisfies Partial<ApiHandlers>
