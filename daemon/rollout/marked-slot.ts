import { markOf } from '../../rollout/index.ts'
import type { LayerInit } from './layer-init.ts'

/**
 * Returns a function that collects evidence of the current slot if it is marked (drift, hotfix or taint), once for each
 * set of marks. Call it before staging and again before the drain: a host may wait for days between the two, and be
 * marked meanwhile. It never rejects, and returns when the signal aborts.
 */
export function createMarkedSlot({
  driver,
  now,
  evidence,
}: Pick<LayerInit, 'driver' | 'now' | 'evidence'>): (signal: AbortSignal) => Promise<void> {
  let kept: string | undefined
  return async signal => {
    const { marks, slot } = driver.current()
    const mark = markOf(marks, now())
    const what = JSON.stringify([slot, marks])
    if (mark === null || what === kept) return
    await evidence.collect('marked', mark.reason, signal)
    if (!signal.aborted) kept = what
  }
}
