import { expect, test } from 'vitest'
import { decodeAnswer, encodeAnswer } from '../../../daemon/ledger/outcome-deltas.ts'
import { baseIdOf } from '../../../protocol/index.ts'
import { decodeOutcome, encodeValue } from '../../../rollout/index.ts'
import { NODES, NOW } from '../../rollout/ledger/fixtures.ts'
import { ledgerWith } from '../../rollout/ledger/formats.ts'

const permit = (token: number) => ({
  token,
  node: NODES[token % 7]!,
  zone: 'z',
  kind: 'replace' as const,
  generation: 1,
  since: NOW,
})
const withPermits = (from: number) => ({
  ...ledgerWith(),
  permits: Array.from({ length: 500 }, (_, at) => permit(from + at)),
})
const bytes = encodeValue(withPermits(1))
const base = { id: baseIdOf(bytes), bytes }
const value = withPermits(4)
const refused = (reason: string) => ({ type: 'refused', refusal: { refused: 'budget', reason }, value }) as const

test("encodes each outcome of a batch as a small delta against the host's known value", () => {
  for (const outcome of [{ type: 'committed', value } as const, refused('full'), refused('zone')]) {
    const answer = encodeAnswer(outcome, base)
    expect(answer.byteLength).toBeLessThan(500)
    expect(decodeAnswer(answer, base)).toEqual(outcome)
  }
})

test('encodes an outcome in the 0.2 format when the host names no base value', () => {
  encodeAnswer({ type: 'committed', value }, base)
  expect(decodeOutcome(encodeAnswer({ type: 'committed', value }, undefined))).toEqual({ type: 'committed', value })
})
