import { expect, test } from 'vitest'
import {
  decodeValue,
  draftRecovery,
  encodeValue,
  isRefusal,
  isWrittenOff,
  recovered,
} from '../../../../rollout/index.ts'
import { MAX_LISTED, withWrittenOff } from '../../../../rollout/ledger/rules/exclusions.ts'
import { MAX_READMITTED } from '../../../../rollout/ledger/rules/readmit.ts'
import { later, NODES, NOW } from '../fixtures.ts'
import { grant, group } from '../group.ts'

const [a, b] = NODES
const order = (type, node, ms) => ({ type, node, reason: '', signedAt: later(ms) })
const readmitted = (ledger = group()) =>
  ledger
    .roll('v1')
    .act(order('write-off', a, 1))
    .act(order('readmit', a, 2))

test('a readmitted host gets permits again', () => {
  const ledger = group()
    .roll('v1')
    .act(order('write-off', a, 1))
    .roll('v2')
  expect(ledger.attempt(grant(a, { converge: 'app' }))).toMatchObject({ refused: 'fenced' })
  const { value } = ledger.act(order('readmit', a, 2)).act(grant(a, { converge: 'app' }))
  expect(decodeValue(encodeValue(value))).toEqual(value)
})

test('rejects a replayed command to write off or readmit a host', () => {
  const ledger = readmitted()
  expect(ledger.attempt(order('write-off', a, 1))).toMatchObject({ refused: 'stale' })
  ledger.act(order('write-off', b, 1)).act(order('write-off', a, 3))
  expect(ledger.attempt(order('readmit', a, 2))).toMatchObject({ refused: 'stale' })
  expect(ledger.act(order('readmit', a, 4)).value.fenced).toEqual([b])
})

test('replaying a duplicate readmit request does not readmit a host that was written off again', () => {
  const ledger = readmitted()
  const repeated = ledger.attempt(order('readmit', a, 3))
  if (!isRefusal(repeated)) ledger.value = repeated
  expect(ledger.attempt(order('readmit', a, 3))).toMatchObject({ refused: 'unchanged' })
  ledger.act(order('write-off', a, 4))
  expect(ledger.attempt(order('readmit', a, 3))).toMatchObject({ refused: 'stale' })
})

test('rejects a replayed write-off of a readmitted host even after the readmission is pruned from the ledger', () => {
  const ledger = readmitted()
  for (let n = 0; n < MAX_READMITTED; n++)
    ledger.act(order('write-off', `node${n}`, 10 + n)).act(order('readmit', `node${n}`, 11 + n))
  expect(ledger.value.readmitted).toHaveLength(MAX_READMITTED)
  expect(ledger.attempt(order('write-off', a, 1))).toMatchObject({ refused: 'stale' })
})

test('after a ledger recovery, rejects a replayed command to write off a host that has been readmitted', () => {
  const ledger = readmitted(group('per-app'))
  ledger.value = recovered(
    draftRecovery(ledger.value, { voters: [b], lost: [], members: [], planned: 0, now: NOW, chance: 0 }),
  )
  expect(ledger.attempt(order('write-off', a, 1))).toMatchObject({ refused: 'stale' })
})

test('a command to readmit a host must be signed', () => {
  const ledger = group().act(order('write-off', a, 1))
  expect(ledger.attempt({ type: 'readmit', node: a, reason: '' })).toMatchObject({ refused: 'phase' })
})

test('readmits a written-off host that the ledger stores only as a hash, and leaves the others written off', () => {
  const ledger = group()
  const others = Array.from({ length: MAX_LISTED.fenced + 1 }, (_, n) => `node${n}`)
  ledger.value = { ...ledger.value, ...withWrittenOff(ledger.value, [b, a, ...others]) }
  const { value } = ledger.act(order('readmit', a, 1))
  expect([b, a, ...others].filter(node => !isWrittenOff(value, node))).toEqual([a])
})
