import { expect, test } from 'vitest'
import { createTaintEvidence } from '../../../../daemon/rollout/layer/reinstall.ts'
import type { Millis } from '../../../../protocol/index.ts'
import type { Taint } from '../../../../rollout/index.ts'

test('saves evidence from a tainted slot once, and again only if the reasons for the taint change', async () => {
  let taints: Taint[] = []
  const kept: string[] = []
  const keep = createTaintEvidence({
    driver: { current: () => ({ digest: 'x', slot: 'a', taints }) } as never,
    now: () => 1 as Millis,
    evidence: { collect: async (_cause, reason) => void kept.push(reason), replicated: async () => undefined },
  })
  const { signal } = new AbortController()
  await keep(signal)
  expect(kept).toEqual([])
  taints = [{ why: 'hotfix', reason: 'a patch', by: 'ops', at: 0, due: 0 } as unknown as Taint]
  // The first collection is aborted, so the next call must collect the evidence again.
  await keep(AbortSignal.abort())
  await keep(signal)
  await keep(signal)
  expect(kept).toEqual(['hotfix: a patch', 'hotfix: a patch'])
  taints = [...taints, { ...taints[0]!, why: 'drift', reason: '1 file' } as Taint]
  await keep(signal)
  expect(kept.at(-1)).toBe('hotfix: a patch; drift: 1 file')
})
