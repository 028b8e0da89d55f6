import { expect, test } from 'vitest'
import type { MembershipEffect } from '../../../membership/index.ts'
import { lan } from '../../../membership/index.ts'
import { bench, nodeNumber, record, suspicion } from '../support.ts'

const [subject, neighbour, other, third] = [1, 2, 3, 4].map(nodeNumber)

const isDigest = (effect: MembershipEffect): boolean => effect.type === 'send' && effect.frame.type === 'digest'

/** Returns a function that lets a second pass, and counts the syncs in it. Routine syncs are an hour apart. */
function fleetOfFive() {
  const at = bench({ profile: { ...lan(), syncInterval: 3_600_000 } })
  const peers = [subject, neighbour, other, third]
  for (const peer of peers) at.hear({ kind: 'record', statement: record(peer) })
  for (const peer of peers) at.give({ type: 'linkUp', peer })
  const second = (): number => {
    for (const peer of peers) at.give({ type: 'heard', peer })
    return at.pass(1_000).filter(isDigest).length
  }
  const suspect = () => {
    for (const observer of [neighbour, other, third])
      at.hear({ kind: 'suspicion', statement: suspicion(subject), observer })
  }
  return { at, second, suspect }
}

test('a member syncs twice before it marks a silent suspect as failed, in case gossip lost the refutation', () => {
  const { at, second, suspect } = fleetOfFive()
  suspect()
  let syncs = 0
  for (let seconds = 0; seconds < 9; seconds++) syncs += second()
  expect([at.status(subject), syncs]).toEqual(['suspect', 2])
})

test('a suspicion that is refuted at once causes no sync', () => {
  const { at, second, suspect } = fleetOfFive()
  suspect()
  let syncs = second()
  at.hear({ kind: 'record', statement: record(subject, { seq: 2 }) })
  for (let seconds = 0; seconds < 20; seconds++) syncs += second()
  expect([at.status(subject), syncs]).toEqual(['alive', 0])
})
