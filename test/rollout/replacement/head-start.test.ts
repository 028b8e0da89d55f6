import { expect, test } from 'vitest'
import { millis, seededRandom } from '../../../protocol/index.ts'
import { createReplacement, type LedgerValue } from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW, plan } from '../ledger/fixtures.ts'
import { applied, ledgerWith, withRollout } from '../ledger/formats.ts'

// Seven hosts with a budget of 2 update in four batches, each with a minHealthy of 40 s.
const p = plan({ previous: image('v1'), roster: [...NODES], maxUnavailable: 2, minHealthy: 40_000 })
const ran: LedgerValue = ledgerWith({ app: image('v1') })
const begun = applied(ran, { type: 'start', plan: p, now: NOW })

/**
 * Returns the milliseconds from receiving the ledger value to starting the download, or undefined if no download
 * starts.
 */
function fetchesAfter(at: number, value: LedgerValue, current = 'v1'): number | undefined {
  const machine = createReplacement({
    node: NODES[at]!,
    layer: 'app',
    current: image(current),
    intent: null,
    random: seededRandom(1),
  })
  let effects = machine.step(NOW, { type: 'ledger', value, plans: knownPlans })
  for (let now = NOW; ;) {
    if (effects.some(({ type }) => type === 'stage')) return now - NOW
    const wake = effects.findLast(effect => effect.type === 'wakeAt')
    if (wake?.type !== 'wakeAt') return undefined
    now = millis(wake.at)
    effects = machine.step(now, { type: 'wake' })
  }
}

test('staggers image downloads between batches of hosts by a quarter of the minHealthy period', () => {
  expect(NODES.map((_, at) => fetchesAfter(at, begun))).toEqual([0, 0, 10_000, 10_000, 20_000, 20_000, 30_000])
})

test('does not count already updated hosts when it staggers image downloads', () => {
  const done = withRollout(begun, { ok: Uint8Array.of(0b1111) })
  expect([4, 5, 6].map(at => fetchesAfter(at, done))).toEqual([0, 0, 10_000])
})

test('does not delay downloads for a rollback', () => {
  const all = withRollout(begun, { ok: Uint8Array.of(0b111_1111), phase: 'reversing' as const })
  expect(NODES.map((_, at) => fetchesAfter(at, all, 'v2'))).toEqual(new Array(7).fill(0))
})
