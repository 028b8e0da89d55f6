import { expect, test } from 'vitest'
import type { MembershipEffect } from '../../membership/index.ts'
import type { Address } from '../../protocol/index.ts'
import { bench, healthReport, record, T0 } from './support.ts'

const twins = (effects: readonly MembershipEffect[]) => effects.filter(({ type }) => type === 'duplicateIdentity')
const ELSEWHERE = ['/ip4/10.0.0.77/tcp/7946' as Address]

test('a node reports a duplicate of itself after repeated conflicting records, and keeps refuting them', () => {
  const at = bench()
  const hear = (epoch: number, seq = 1) => {
    at.pass(2_000)
    return twins(at.hear({ kind: 'record', statement: record(at.self, { epoch, seq, addresses: ELSEWHERE }) }))
  }
  expect(hear(3)).toEqual([])
  expect(hear(5)).toEqual([])
  expect(hear(7)).toEqual([{ type: 'duplicateIdentity', addresses: ELSEWHERE }])
  // The other node with this identity now announces the same epoch as this node.
  expect(hear(8, 9)).toEqual([{ type: 'duplicateIdentity', addresses: ELSEWHERE }])
  at.pass(2_000)
  expect(at.machine.member(at.self)!.epoch).toBe(9)
})

test('a node detects a duplicate of itself after three conflicting health reports, ignoring repeats', () => {
  const at = bench()
  const hear = (epoch: number) => {
    at.pass(2_000)
    return twins(at.hear({ kind: 'vitals', statement: healthReport(at.self, { epoch }) }))
  }
  expect([hear(9), hear(9), hear(11), hear(11), hear(13)]).toEqual([
    ...[[], [], [], []],
    [{ type: 'duplicateIdentity', addresses: undefined }],
  ])
})

test('a node restored from backup does not mistake its old records for another daemon using its key', () => {
  const at = bench()
  at.pass(5_000)
  // Record timestamps must not affect the result, because a clock can jump backwards: a host without a clock battery
  // boots with an old date, and a fast clock may be corrected.
  for (const [epoch, clock] of [
    [3, T0 - 60_000],
    [7, T0 + 200_000],
    [8, T0 + 300_000],
  ] as const)
    expect(twins(at.hear({ kind: 'record', statement: record(at.self, { epoch, seq: 40 }, clock) }))).toEqual([])
  at.pass(1_000)
  expect(at.machine.member(at.self)!.epoch).toBe(9)
})

test('a node is no longer flagged as duplicated once the other daemon is silent for three minutes', () => {
  const at = bench()
  for (const epoch of [3, 5, 7]) {
    expect(at.machine.member(at.self)!.duplicated).toBe(false)
    at.hear({ kind: 'record', statement: record(at.self, { epoch }) })
    at.pass(2_000)
  }
  at.pass(170_000)
  expect(at.machine.member(at.self)!.duplicated).toBe(true)
  at.pass(10_000)
  expect(at.machine.member(at.self)!.duplicated).toBe(false)
})

test('a node that receives its own member record back does not report a duplicate node', () => {
  const at = bench()
  const { epoch } = at.machine.member(at.self)!
  at.pass(5_000)
  expect(twins(at.hear({ kind: 'record', statement: record(at.self, { epoch, seq: 1 }, T0 + 1) }))).toEqual([])
})
