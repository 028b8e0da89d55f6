import { expect, test } from 'vitest'
import { DEFAULT_LABELS } from '../../../daemon/config/index.ts'
import { distanceBetween, type Place } from '../../../daemon/images/distance.ts'

const open = (zone: string = DEFAULT_LABELS.zone): Place => ({ zone, isBehindNat: false })
const hidden = (zone: string = DEFAULT_LABELS.zone): Place => ({ zone, isBehindNat: true })

test.each([
  ['two public hosts', 'near', open(), open(), false],
  ['public hosts in two zones', 'far', open('a'), open('b'), false],
  ['a public host and one behind NAT', 'far', open(), hidden(), false],
  ['a public host and one that it reaches through a relay', 'far', open(), hidden(), true],
  ['hosts behind one NAT', 'near', hidden(), hidden(), false],
  ['hosts behind two NATs', 'remote', hidden(), hidden(), true],
  ['hosts behind two NATs in two zones', 'remote', hidden('a'), hidden('b'), true],
  ['hosts that were given the same zone', 'near', open('a'), hidden('a'), false],
])('classifies the distance between %s as %s', (_, distance, one, other, isRelayed) => {
  expect(distanceBetween(one, other, isRelayed)).toBe(distance)
  expect(distanceBetween(other, one, isRelayed)).toBe(distance)
})
