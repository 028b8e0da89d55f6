import { expect, test, vi } from 'vitest'
import type { LayerFetchOptions } from '../../../../daemon/rollout/layer/images.ts'
import type { LayerInit } from '../../../../daemon/rollout/layer/init.ts'
import { createLayerProgress } from '../../../../daemon/rollout/layer/progress.ts'
import { createStaging } from '../../../../daemon/rollout/layer/staging.ts'
import { type Digest, FleetError } from '../../../../protocol/index.ts'
import { image } from '../../../rollout/ledger/fixtures.ts'

const nothing = (): void => undefined

/** Starts staging v2 and leaves its download unfinished until the test calls `end`. */
async function halfFetched(holds: Digest[], change: { authorize?: () => void; stage?: () => Promise<void> } = {}) {
  let end: (error?: Error) => void = nothing
  const stage = vi.fn<(image: unknown, unpack: unknown, signal: AbortSignal) => Promise<void>>(async () => undefined)
  if (change.stage !== undefined) stage.mockImplementationOnce(change.stage)
  const fetch = (_image: Digest, _signal: AbortSignal, { onUnpackable }: LayerFetchOptions): Promise<void> =>
    new Promise((resolve, reject) => {
      end = error => (error === undefined ? resolve() : reject(error))
      onUnpackable?.()
    })
  const init = {
    driver: { stage, holds: () => holds },
    images: { fetch, authorize: change.authorize ?? nothing, labelOf: () => 'shop:v2', conditionsOf: nothing },
    evidence: { replicated: nothing },
    host: { onChange: nothing },
  } as unknown as LayerInit
  const progress = createLayerProgress(init.driver, Date.now as never, () => undefined)
  const parts = { audit: { staged: nothing }, progress, saveTaintEvidence: nothing, checkData: nothing }
  const staging = createStaging(init, parts as never, new AbortController().signal)
  const result = staging.stage(image('v2'), undefined)
  await new Promise(setImmediate)
  return { stage, result, end, progress }
}

test('a layer with nothing installed unpacks an image while it downloads', async () => {
  const { stage, result, end } = await halfFetched([])
  expect(stage).toHaveBeenCalledOnce()
  end()
  expect(await result).toMatchObject({ type: 'staged' })
  expect(stage).toHaveBeenCalledOnce()
})

test('a layer that already has an image unpacks a new one only after the download completes', async () => {
  const { stage, result, end } = await halfFetched([image('v1')])
  expect(stage).not.toHaveBeenCalled()
  end()
  expect(await result).toMatchObject({ type: 'staged' })
})

test('does not unpack an unauthorized image during its download', async () => {
  const authorize = (): never => {
    throw new FleetError('unauthorized', 'not signed')
  }
  const { stage, result, end } = await halfFetched([], { authorize })
  end()
  expect(await result).toMatchObject({ type: 'stage-failed', reason: 'cannot unpack shop:v2: not signed' })
  expect(stage).not.toHaveBeenCalled()
})

test('unpacks again after the download if early unpacking failed', async () => {
  const { stage, result, end } = await halfFetched([], { stage: () => Promise.reject(new Error('too early')) })
  end()
  expect(await result).toMatchObject({ type: 'staged' })
  expect(stage).toHaveBeenCalledTimes(2)
})

test('a failed download cancels the unpacking of the image, and the download error is reported', async () => {
  const { stage, result, end } = await halfFetched([])
  end(new FleetError('no-space', 'the store is full'))
  expect(await result).toMatchObject({ type: 'stage-failed', reason: 'cannot fetch shop:v2: the store is full' })
  expect(stage.mock.calls[0]![2].aborted).toBe(true)
})

test.each([
  [0.426, 'writing the partition, 42%'],
  [1, 'verifying the partition'],
])('reports partition write progress of %s as "%s"', async (fraction, reason) => {
  const { stage, result, end, progress } = await halfFetched([image('v1')])
  stage.mockImplementation(async (_image, _unpack, _signal, onProgress?) => onProgress(fraction))
  end()
  await result
  expect(progress.report(undefined).steps).toMatchObject([{ stage: 'unpacking', reason }])
})
