import { expect, test } from 'vitest'
import { type Millis, millis, type NodeId, seededRandom } from '../../protocol/index.ts'
import {
  apply,
  createReplacement,
  genesis,
  isRefusal,
  type LedgerAction,
  type LedgerValue,
  type Refusal,
  type ReplacementInput,
} from '../../rollout/index.ts'
import { inFormat } from '../rollout/ledger/formats.ts'
import { createAgenda } from './heap.ts'
import { EPOCH_START, planOf, V1, V2 } from './ledger/fleet.ts'

// Measures how long the hosts of a large group wait for each other and for absent hosts, with a fast ledger.

const [ASKING, TELLING, REPLACING] = [20, 30, 3_000]

/** Returns the seconds until the last host gets its permit. The first `away` roster hosts never request a permit. */
function lastPermit(hosts: number, away: number, budget: number): number {
  const plan = planOf({
    hosts,
    k: budget,
    canary: 0,
    maxFailed: 1,
    generation: 1,
    image: V2,
    previous: V1,
    force: false,
    minHealthy: 1_000,
  })
  const { group, layer, roster } = plan.body
  const agenda = createAgenda()
  let now: Millis = millis(EPOCH_START)
  let value: LedgerValue = inFormat({ ...genesis(group, roster.slice(0, 3)), targets: { [layer]: V1 } })
  const commit = (action: LedgerAction): Refusal | undefined => {
    const next = apply(value, action, () => plan)
    if (isRefusal(next)) return next
    value = next
    for (const tell of waiting.values()) agenda.add(now + TELLING, () => tell(next))
    return undefined
  }
  const waiting = new Map<NodeId, (value: LedgerValue) => void>()
  let last = 0

  for (const [at, node] of roster.slice(away).entries()) {
    const machine = createReplacement({
      node,
      layer,
      current: V1,
      intent: null,
      reinstall: null,
      random: seededRandom(at + 1),
    })
    let wakes = 0
    const input = (next: ReplacementInput): void => {
      if (!waiting.has(node)) return
      for (const effect of machine.step(now, next)) {
        if (effect.type === 'stage') agenda.add(now, () => input({ type: 'staged', image: effect.image }))
        if (effect.type === 'ask-ready') agenda.add(now, () => input({ type: 'ready', answer: 'ok', reason: '' }))
        if (effect.type === 'ask-permit') agenda.add(now + ASKING, ask)
        if (effect.type !== 'wakeAt') continue
        const mine = ++wakes
        agenda.add(effect.at, () => mine === wakes && input({ type: 'wake' }))
      }
    }
    const ask = (): void => {
      const refusal = commit({ type: 'grant', node, app: layer, zone: '', unavailable: [], now })
      if (refusal !== undefined) return input({ type: 'not-granted', refusal, reason: refusal.reason })
      waiting.delete(node)
      last = now
      const { token } = value.permits.find(permit => permit.node === node)!
      agenda.add(now + REPLACING, () => void commit({ type: 'release', node, token, outcome: 'ok', reason: '', now }))
    }
    waiting.set(node, known => input({ type: 'ledger', value: known, plans: () => plan }))
  }
  expect(commit({ type: 'start', plan, now })).toBeUndefined()
  for (let next = agenda.next(); next !== undefined && waiting.size > 0; next = agenda.next()) {
    now = millis(Math.max(now, next.at))
    next.run()
  }
  return (last - EPOCH_START) / 1_000
}

test('offline hosts at the start of a long host list barely delay a rollout', () => {
  const present = lastPermit(100, 0, 50)
  expect(present).toBeLessThan(10)
  expect(lastPermit(100, 13, 50)).toBeLessThan(2 * present)
})
