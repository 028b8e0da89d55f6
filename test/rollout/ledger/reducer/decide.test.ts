import { expect, test } from 'vitest'
import { millis } from '../../../../protocol/index.ts'
import { appState } from '../../../../rollout/index.ts'
import { decide } from '../../../../rollout/ledger/reducer/decide.ts'
import { knownPlans, NODES, NOW } from '../fixtures.ts'
import { applied } from '../formats.ts'
import { grant, group } from '../group.ts'

test.each(['per-app', 'legacy'] as const)('a late proposal to end a soak does not end the next one (%s)', format => {
  const [first, second] = [NODES[0]!, NODES[1]!]
  const ledger = group(format)
    .start('v1', { strategy: 'waves', waves: [1, 2, 3], soak: 60_000 })
    .step(first)
  const late = { type: 'soaked', generation: 1, now: ledger.app().soakUntil } as const
  const granted = applied(ledger.value, late, grant(second))
  // The second wave's host has a slow clock, so by the ledger the second soak ends before the first.
  const token = granted.nextToken - 1
  const now = millis(NOW - 1_000)
  const soaking = applied(granted, { type: 'release', node: second, token, outcome: 'ok', reason: '', now })
  const { phase, wave, soakUntil } = appState(soaking, 'app')
  expect({ phase, wave }).toEqual({ phase: 'soaking', wave: 1 })

  const context = { plan: knownPlans }
  expect(decide(soaking, late, context)).toMatchObject({ applied: null, refusals: [{ refused: 'stale' }] })
  expect(appState(decide(soaking, { ...late, now: soakUntil }, context)!.value, 'app').wave).toBe(2)
})

test.each(['per-app', 'legacy'] as const)('nor does it if both soaks have the same end (%s)', format => {
  const ledger = group(format)
    .start('v1', { strategy: 'waves', waves: [1, 2, 3], soak: 60_000 })
    .step(NODES[0]!)
  const late = { type: 'soaked', generation: 1, wave: 0, now: ledger.app().soakUntil } as const
  const granted = applied(ledger.value, late, grant(NODES[1]!))
  const token = granted.nextToken - 1
  const soaking = applied(granted, { type: 'release', node: NODES[1]!, token, outcome: 'ok', reason: '', now: NOW })
  expect(appState(soaking, 'app')).toMatchObject({ phase: 'soaking', wave: 1, soakUntil: late.now })

  const context = { plan: knownPlans }
  expect(decide(soaking, late, context)).toMatchObject({ applied: null, refusals: [{ refused: 'stale' }] })
  // A voter of an earlier release drops `wave`, and must still get the same value.
  const { wave: _, ...withoutWave } = late
  expect(decide(soaking, { ...late, wave: 1 }, context)!.value).toEqual(applied(soaking, withoutWave))
})
