import { once } from 'node:events'
import { pino } from 'pino'
import { afterEach, expect, test } from 'vitest'
import type { Driver } from '../../../../daemon/host/drivers/index.ts'
import { HOST, RESTART } from '../../../../daemon/rollout/host-lock.ts'
import { createHostLock, createLayer, type Layer } from '../../../../daemon/rollout/index.ts'
import type { LayerImages } from '../../../../daemon/rollout/layer/images.ts'
import { type Digest, type Millis, seededRandom } from '../../../../protocol/index.ts'
import { IN_PLACE, type Intent, isRefusal, type LedgerValue } from '../../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW, plan } from '../../../rollout/ledger/fixtures.ts'
import { applied, attempt, type Format, ledgerWith } from '../../../rollout/ledger/formats.ts'
import { eventually } from '../../../support/wait.ts'

// Tests two layers of one host against a ledger. In the ledger format of fleetd 0.1 and 0.2, the layers share a permit.

const [node] = NODES as [(typeof NODES)[number]]
const update = plan({ previous: image('v1') })
const layers: Layer[] = []
afterEach(() => Promise.all(layers.splice(0).map(layer => layer.stop())))

/** A host with stub drivers. `ledger` is the committed value; `asked` lists the layers that requested a permit. */
function host(format: Format = 'per-app', fetch: LayerImages['fetch'] = async () => undefined) {
  const turns = createHostLock()
  const asked: string[] = []
  let ledger: LedgerValue = ledgerWith({ app: image('v1') }, format)
  const layer = (name: string, intent: Intent | null, runs: Digest | undefined): Layer => {
    const driver = {
      current: () => ({ digest: runs, slot: 'a', taints: [] }),
      health: () => ({ health: 'unknown', reason: 'no check has run' }),
      onHealth: () => undefined,
      state: () => ({ state: 'stopped', reason: '', pid: undefined }),
      settings: () => ({ changed: false }),
      ready: async () => ({ answer: 'ok', reason: '' }),
      stage: async () => undefined,
      holds: () => (runs === undefined ? [] : [runs]),
      output: async () => '',
      // This drain blocks until the layer is stopped, so the layer keeps its permit once it starts draining.
      drain: (_: Digest, signal: AbortSignal) =>
        new Promise(done => signal.addEventListener('abort', () => done({ answer: 'busy', reason: '' }))),
    } as unknown as Driver
    const made = createLayer({
      layer: name,
      node,
      driver,
      hostLock: turns,
      strategy: IN_PLACE,
      ledger: {
        async propose(action) {
          if (action.type === 'grant') asked.push(name)
          const result = attempt(ledger, action)
          if (isRefusal(result)) return { type: 'refused', refusal: result, value: ledger }
          ledger = result
          return { type: 'committed', value: ledger }
        },
        read: async () => null,
        hasLocalLedger: () => false,
      },
      intents: { initial: intent, save: async () => undefined },
      images: {
        fetch,
        authorize: () => undefined,
        unpack: async () => undefined,
        labelOf: () => null,
        conditionsOf: () => undefined,
      },
      members: {
        unavailable: () => [],
        isCutOff: async () => false,
        staysCutOff: async () => false,
        confirm: async () => ({ enough: true, reason: '' }),
        inheritedPosition: () => undefined,
        leave: async () => undefined,
      },
      evidence: { collect: async () => undefined, replicated: async () => undefined },
      consents: { current: () => null },
      host: {
        zone: 'z',
        siblings: () => ({}),
        quiesce: async () => undefined,
        onChange: () => undefined,
        onFlip: () => undefined,
        onRetired: () => undefined,
      },
      now: () => NOW as Millis,
      random: seededRandom(1),
      log: pino({ level: 'silent' }),
      note: () => undefined,
    })
    layers.push(made)
    made.start()
    return made
  }
  const begin = (of = update): LedgerValue => {
    ledger = applied(ledger, { type: 'start', plan: of, now: NOW })
    return ledger
  }
  const hold = (): void => {
    ledger = applied(ledger, { type: 'grant', node, zone: 'z', unavailable: [], now: NOW })
  }
  return { layer, asked, begin, hold, turns }
}

const BOUND: Intent = {
  act: 'replace',
  plan: update.id,
  token: 1,
  kind: 'replace',
  from: image('o1'),
  to: image('o2'),
  minHealthy: 1_000,
  deadline: 10_000,
  failure: null,
}

test('when permits are per host (legacy ledger), a layer waits while another layer holds the permit', async () => {
  const { layer, asked, begin, hold } = host('legacy')
  const value = begin()
  hold()
  layer('os', BOUND, image('o1'))
  const app = layer('app', null, image('v1'))
  app.observe({ value, plans: knownPlans })
  await eventually('it to wait for the other', () => /layer os of this host is being replaced/.test(app.explain()))
  expect(asked).toEqual([])
  expect(app.idle()).toBe(false)
})

test('when permits are per app, an app update does not wait for another layer on the same host', async () => {
  const { layer, begin } = host()
  layer('os', { ...BOUND, token: 9 }, image('o1'))
  const app = layer('app', null, image('v1'))
  app.observe({ value: begin(), plans: knownPlans })
  await eventually('it to drain', () => /draining under permit 1/.test(app.explain()))
})

test('a host with a single layer requests a permit, and drains once the permit is granted', async () => {
  const { layer, asked, begin } = host()
  const value = begin()
  const app = layer('app', null, image('v1'))
  app.observe({ value, plans: knownPlans })
  await eventually('it to drain', () => /draining under permit 1/.test(app.explain()))
  expect(asked).toEqual(['app'])
})

test.each([
  ['be drained', HOST],
  ['reboot', RESTART],
])('a host that has asked to %s does not start a new app', async (_, holder) => {
  const { layer, turns } = host()
  turns.take(holder)
  const app = layer('app', null, undefined)
  app.observe({ value: ledgerWith({ app: image('v1') }, 'per-app'), plans: knownPlans })
  await eventually('it to wait', () => /waiting for the host to return to service/.test(app.explain()))
})

const stalledFetch: LayerImages['fetch'] = async (digest, signal, { onMissing } = {}) => {
  onMissing?.({ image: digest, holders: [] })
  await once(signal, 'abort')
}

test('a layer stops reporting a missing image once its rollout is aborted', async () => {
  const { layer, begin } = host('per-app', stalledFetch)
  const app = layer('app', null, image('v1'))
  const value = begin()
  app.observe({ value, plans: knownPlans })
  await expect.poll(app.explain).toContain('no live member')

  app.observe({ value: applied(value, { type: 'abort', reason: '', now: NOW }), plans: knownPlans })
  expect(app.explain()).toContain('aborted')
  expect(app.progress().progress.problem).toBeNull()
  expect(app.missingImage()).toBeUndefined()
})

test('a layer still reports a missing image after a new plan for that image begins', async () => {
  const { layer, begin } = host('per-app', stalledFetch)
  const app = layer('app', null, undefined)
  app.observe({ value: ledgerWith({ app: image('v1') }, 'per-app'), plans: knownPlans })
  await expect.poll(app.explain).toContain('no live member')

  app.observe({ value: begin(plan({ image: image('v1'), previous: image('v1') })), plans: knownPlans })
  expect(app.explain()).toContain('no live member')
  expect(app.progress().progress.problem).toContain('no live member')
})

test('a layer waits for a rollout window that is months away without overflowing its timer', async () => {
  const { layer, begin } = host()
  const opens = new Date(NOW + 60 * 24 * 3_600_000)
  const late = plan({
    previous: image('v1'),
    windows: [{ cron: `0 2 1 ${opens.getUTCMonth() + 1} *`, duration: 3_600_000, zone: 'UTC' }],
    notAfter: (NOW + 400 * 24 * 3_600_000) as Millis,
  })
  const app = layer('app', null, image('v1'))
  const warnings: string[] = []
  const warned = ({ name }: Error): void => void warnings.push(name)
  process.on('warning', warned)
  app.observe({ value: begin(late), plans: knownPlans })
  await eventually('it to wait', () => /window/.test(app.explain()))
  await new Promise(done => setTimeout(done, 50))
  process.off('warning', warned)
  expect(warnings).toEqual([])
})
