import { expect, test } from 'vitest'
import { decodeAnswer, encodeAnswer } from '../../../../daemon/ledger/client/outcome-deltas.ts'
import { baseIdOf } from '../../../../protocol/index.ts'
import { decodeOutcome, encodeValue } from '../../../../rollout/index.ts'
import { NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { ledgerWith } from '../../../rollout/ledger/formats.ts'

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

test('encodes each proposal outcome as a small delta against the ledger value that the requester has', () => {
  for (const outcome of [{ type: 'committed', value } as const, refused('full'), refused('zone')]) {
    const answer = encodeAnswer(outcome, base)
    expect(answer.byteLength).toBeLessThan(500)
    expect(decodeAnswer(answer, base)).toEqual(outcome)
  }
})

test("sends a proposal's outcome in full, as fleetd 0.2 does, if the request has no base for a delta", () => {
  encodeAnswer({ type: 'committed', value }, base)
  expect(decodeOutcome(encodeAnswer({ type: 'committed', value }, undefined))).toEqual({ type: 'committed', value })
})
