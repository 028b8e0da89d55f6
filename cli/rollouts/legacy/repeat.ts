import type { RolloutHistory } from '../../../protocol/index.ts'

type Past = RolloutHistory['generations'][number]

/** Uses the history to detect a repeat (a rollout of the image already deployed), which a 0.1 daemon does not flag. */
export function repeatInHistory({
  generations,
}: RolloutHistory): { layer: string; earlier: Past['image'] | undefined } | undefined {
  const [newest, ...before] = generations
  if (newest === undefined) return undefined
  const { layer, image } = newest
  const completed = before.filter(past => past.layer === layer && past.phase === 'done').map(past => past.image)
  if (completed[0]?.digest !== image.digest) return undefined
  return { layer, earlier: completed.find(({ digest }) => digest !== image.digest) }
}
