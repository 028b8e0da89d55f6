import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, type Manifest, type Millis, type Release, settings } from '../../../protocol/index.ts'
import { appsOf, type LedgerValue, type MemoryLookup, selectorsOf } from '../../../rollout/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { compileSelectors } from '../host-labels.ts'

const LOAD_TIMEOUT_MS = 3_000
/** The minimum interval between attempts to fetch an unavailable manifest. Callers wait only for the first attempt. */
const RETRY_MS = 2_000
const CONCURRENCY = 8
const MAX_IMAGES = 4_096

/**
 * Returns `run.resources.memory` in bytes, or 0. It parses no other setting, so it also accepts newer release formats.
 */
export function memoryLimitOf({ run }: Release): number {
  const { memory } = settings.isRecord(run.resources) ? run.resources : {}
  return settings.resourcesSchema.safeParse({ memory }).data?.memory ?? 0
}

/** The memory limits of the releases that a group runs, from their manifests. */
export interface MemoryLimits extends MemoryLookup {
  /** Fetches the memory limits that are not cached yet. Waits a few seconds at most, and never rejects. */
  load(value: LedgerValue): Promise<void>
}

export interface MemoryLimitsInit extends Pick<MemoryLookup, 'plans'> {
  manifest(image: Digest, signal: AbortSignal): Promise<Manifest | undefined>
  members(): readonly MemberSnapshot[]
  now(): Millis
}

export function createMemoryLimits({ manifest, members, plans, now }: MemoryLimitsInit): MemoryLimits {
  const limits = new Map<Digest, number>()
  const attempts = new Map<Digest, { readonly at: Millis; readonly first: Promise<void> }>()

  async function fetch(image: Digest, signal: AbortSignal): Promise<void> {
    const found = await manifest(image, signal).catch(() => undefined)
    if (found !== undefined) limits.set(image, found.release === undefined ? 0 : memoryLimitOf(found.release))
  }

  function imagesIn(value: LedgerValue): Set<Digest> {
    const apps = appsOf(value, plans)
    const names = new Set(apps.map(({ layer }) => layer))
    const running = members()
      .filter(({ group }) => group === value.group)
      .flatMap(({ layers }) => layers.flatMap(({ layer, digest }) => (names.has(layer) ? (digest ?? []) : [])))
    const wanted = apps.flatMap(({ target, terms }) => [target?.image ?? [], terms?.image ?? []].flat())
    return new Set([...new Set([...wanted, ...running])].slice(0, MAX_IMAGES / 2))
  }

  return {
    plans,
    limitOf: image => limits.get(image) ?? 0,
    async load(value) {
      const images = imagesIn(value)
      if (attempts.size > MAX_IMAGES)
        for (const map of [attempts, limits]) for (const image of map.keys()) if (!images.has(image)) map.delete(image)
      const unknown = [...images].filter(image => !limits.has(image))
      const isDue = (image: Digest): boolean => now() - (attempts.get(image)?.at ?? -RETRY_MS) >= RETRY_MS
      const due = unknown.filter(isDue)
      if (due.length > 0) {
        const [inTurn, signal] = [pLimit(CONCURRENCY), timeLimit(LOAD_TIMEOUT_MS)]
        for (const image of due) {
          const attempt = inTurn(fetch, image, signal)
          attempts.set(image, { at: now(), first: attempts.get(image)?.first ?? attempt })
        }
      }
      const selectors = appsOf(value, plans).flatMap(selectorsOf)
      await Promise.allSettled([compileSelectors(selectors), ...unknown.map(image => attempts.get(image)?.first)])
    },
  }
}
