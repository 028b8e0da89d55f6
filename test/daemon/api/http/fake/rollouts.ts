import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import {
  FleetError,
  type MemberView,
  type Millis,
  openOrder,
  openPlan,
  openRecovery,
  type RolloutStatusView,
} from '../../../../../protocol/index.ts'
import { compileFilter, tagConditions } from '../../../../../protocol/patterns/index.ts'
import type { Ground } from './fake.ts'
import { RECOVERED } from './samples.ts'

/** Creates the fake API handlers for rollouts and the ledger. */
export const rolloutCalls = ({ fake, trip, demand, find, listeners }: Ground) =>
  ({
    async 'GET /v1/rollouts/:group/draft'({ params: { group }, query: { layer, image, select } }) {
      const { digest, name, version } = find(image)
      const selected = await compileFilter(tagConditions<MemberView>(select))
      const roster = await selected(fake.members.filter(({ status }) => status === 'alive'))
      return {
        group,
        layer,
        image: { digest, version: `${name}:${version}`, reversible: true },
        lineage: [],
        lacking: [],
        generation: fake.status.generation + 1,
        previous: null,
        phase: fake.status.phase,
        denied: fake.denied,
        roster: roster.map(({ id: node, name, zone, taint }) => ({
          node,
          name,
          zone,
          taint,
          drained: false,
          surges: false,
          digest: null,
          version: 'shop:v1',
        })),
        excluded: fake.members
          .filter(candidate => candidate.status === 'failed')
          .map(({ id: node, name }) => ({ node, name, reason: 'it is failed' })),
        unselected: 0,
        down: fake.members.filter(({ status }) => status === 'failed').map(({ id: node, name }) => ({ node, name })),
      }
    },
    async 'POST /v1/rollouts'({ body: { statement } }) {
      trip()
      const { body } = openPlan(demand(), statement)
      fake.plans.push(body)
      fake.push({
        generation: body.generation,
        phase: body.canary > 0 ? 'canary' : 'rolling',
        image: { digest: body.image, version: body.version },
        total: body.roster.length,
        pending: body.roster.length,
      })
      return fake.status
    },
    async 'POST /v1/orders'({ body: { statement } }) {
      trip()
      const { body } = openOrder(demand(), statement)
      fake.orders.push(body)
      fake.push({ phase: body.verb === 'pause' ? 'paused' : fake.status.phase, reason: body.reason })
      return fake.status
    },
    'GET /v1/rollouts': async () => ({ rollouts: fake.status.phase === 'idle' ? [] : [fake.status] }),
    'GET /v1/rollouts/:group/history': async ({ params: { group } }) => ({ group, generations: fake.history }),
    async 'GET /v1/rollouts/:group'() {
      trip()
      return fake.status
    },
    async 'GET /v1/rollouts/:group/watch'(_request, update, signal) {
      trip()
      let wake = (): void => undefined
      const onPush = (): void => wake()
      listeners.add(onPush)
      signal.addEventListener('abort', onPush)
      try {
        for (let told: RolloutStatusView | undefined; !signal.aborted;) {
          if (told !== fake.status) {
            told = fake.status
            void update(told)
            continue
          }
          await new Promise<void>(done => {
            wake = done
          })
        }
      } finally {
        listeners.delete(onPush)
        fake.aborted += 1
      }
      return undefined
    },
    async 'GET /v1/rollouts/:group/explain/:node'({ params: { group, node } }) {
      const found = fake.members.find(candidate => candidate.id === node)
      if (found === undefined) throw new FleetError('not-found', `no member ${node}`)
      return { node: found.id, name: found.name, group, reason: 'app: waiting for the canary to be healthy' }
    },
    async 'GET /v1/ledger/:group'({ params: { group } }) {
      trip()
      return {
        group,
        version: 7,
        epoch: 2,
        voters: [{ node: fake.id, name: 'alpha' }],
        generation: 3,
        plan: null,
        phase: 'done',
        reason: '',
        nextToken: 9,
        permits: [{ token: 8, node: fake.id, name: 'alpha', kind: 'replace', since: 1_700_000_000_000 as Millis }],
        targets: {},
        denied: [],
        fenced: [],
        progressAt: 1_700_000_000_000 as Millis,
      }
    },
    async 'GET /v1/voters'({ query: { group = 'web', lost } }) {
      if (lost === undefined) trip()
      const voters = [{ node: fake.id, name: 'alpha', problem: null }]
      return { groups: lost === 'true' ? [] : [{ group, epoch: 2, voters, recover: null, local: false }] }
    },
    async 'GET /v1/ledger/:group/recovery'({ params: { group } }) {
      trip()
      return {
        recovery: { ...RECOVERED, group },
        silent: RECOVERED.lost.map(node => ({ node, reason: 'connection refused' })),
      }
    },
    'GET /v1/recoveries/orphaned'() {
      demand()
      return { statements: [] }
    },
    async 'POST /v1/recoveries'({ body: { statement } }) {
      fake.recovery = openRecovery(demand(), statement).body
      return {}
    },
  }) satisfies Partial<ApiHandlers>
