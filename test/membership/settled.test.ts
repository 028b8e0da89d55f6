import { expect, test } from 'vitest'
import { bench, nodeNumber, record, suspicion } from './support.ts'

const subject = nodeNumber(1)
const observers = [nodeNumber(2), nodeNumber(3)]

test.each([
  [0, 1],
  [1, 1],
  [2, 0],
])('if %i peers already reported that a member refuses connections, a node adds %i such reports', (others, times) => {
  const at = bench()
  for (const node of [subject, ...observers]) at.hear({ kind: 'record', statement: record(node) })
  at.give({ type: 'linkUp', peer: subject })
  for (const observer of observers.slice(0, others))
    at.hear({ kind: 'suspicion', statement: suspicion(subject, { evidence: 'refused' }), observer })
  at.give({ type: 'linkDown', peer: subject })
  const effects = at.give({ type: 'dialFailed', peer: subject, addresses: [], refused: true })
  expect(effects.filter(effect => effect.type === 'publish')).toHaveLength(times)
})
