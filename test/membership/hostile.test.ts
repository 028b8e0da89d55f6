import { expect, test } from 'vitest'
import { bench, dismissal, nodeNumber, record, suspicion } from './support.ts'

// Tests false claims that a compromised member makes about other members.

test.each(['suspicion', 'dismissal'] as const)('a node ignores a %s of itself with a forged incarnation', kind => {
  const one = bench()
  const liar = nodeNumber(1)
  one.hear({ kind: 'record', statement: record(liar) })
  const epochs = (): number[] => {
    const { epoch, seq } = one.machine.record(one.self)!.body
    return [epoch, seq]
  }
  const before = epochs()
  const last = { epoch: Number.MAX_SAFE_INTEGER, seq: Number.MAX_SAFE_INTEGER }
  if (kind === 'suspicion') one.hear({ kind, statement: suspicion(one.self, last), observer: liar })
  else one.hear({ kind, statement: dismissal(one.self, last) })
  one.pass(5_000)
  expect(epochs()).toEqual(before)
  const [epoch, seq] = before as [number, number]
  one.hear({ kind: 'suspicion', statement: suspicion(one.self, { epoch, seq }), observer: liar })
  one.pass(5_000)
  expect(epochs()).toEqual([epoch, seq + 1])
})
