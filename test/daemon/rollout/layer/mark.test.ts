import { expect, test } from 'vitest'
import { createMarkedSlot } from '../../../../daemon/rollout/layer/mark.ts'
import type { Millis } from '../../../../protocol/index.ts'
import type { SlotMark } from '../../../../rollout/index.ts'

test('saves evidence from a tainted slot once, and again only if the reasons for the taint change', async () => {
  let marks: SlotMark[] = []
  const kept: string[] = []
  const keep = createMarkedSlot({
    driver: { current: () => ({ digest: 'x', slot: 'a', marks }) } as never,
    now: () => 1 as Millis,
    evidence: { collect: async (_cause, reason) => void kept.push(reason), replicated: async () => undefined },
  })
  const { signal } = new AbortController()
  await keep(signal)
  expect(kept).toEqual([])
  marks = [{ why: 'hotfix', reason: 'a patch', by: 'ops', at: 0, due: 0 } as unknown as SlotMark]
  // The first collection is aborted, so the next call must collect the evidence again.
  await keep(AbortSignal.abort())
  await keep(signal)
  await keep(signal)
  expect(kept).toEqual(['hotfix: a patch', 'hotfix: a patch'])
  marks = [...marks, { ...marks[0]!, why: 'drift', reason: '1 file' } as SlotMark]
  await keep(signal)
  expect(kept.at(-1)).toBe('hotfix: a patch; drift: 1 file')
})
