import { expect, test, vi } from 'vitest'
import { ConcurrentDownloads } from '../../../../daemon/images/transfer/concurrent-downloads.ts'
import type { Digest } from '../../../../protocol/index.ts'

const [A, B] = ['a', 'b'] as [Digest, Digest]

const downloadOf = (lacking: [Digest, number[]][], asked: number[] = []) => ({
  lacking: new Map(lacking),
  isAsked: (index: number) => asked.includes(index),
  arrived: vi.fn(),
  partCame: vi.fn(),
})

test('tracks which chunks the running downloads have requested', () => {
  const downloads = new ConcurrentDownloads()
  downloads.add(downloadOf([[B, [0]]]))
  const leave = downloads.add(downloadOf([[A, [1, 7]]], [7]))
  expect([downloads.isRequested(A), downloads.isRequested(B)]).toEqual([true, false])
  leave()
  expect(downloads.isRequested(A)).toBe(false)
})

test('receiving part of a chunk counts as progress only for the downloads that need that chunk', () => {
  const downloads = new ConcurrentDownloads()
  const all = [downloadOf([[A, [0]]], [0]), downloadOf([[A, [3]]]), downloadOf([[B, [0]]])]
  for (const each of all) downloads.add(each)
  downloads.partCame(all[0]!)
  expect(all.map(({ partCame }) => partCame.mock.calls.length)).toEqual([1, 1, 0])
})
