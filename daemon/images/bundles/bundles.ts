import {
  type Imported,
  type Manifest,
  type Plan,
  type RolloutStatusView,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import { isOver, openBundleFile, type StoredImage } from '../../../rollout/index.ts'
import type { ImageIntake } from '../types.ts'
import type { BundleContext } from './context.ts'
import { type BundleExport, type ExportOptions, exportBundle } from './export.ts'
import { importBundle } from './import.ts'

/** The parts of the daemon that exporting and importing a bundle use. */
export interface BundleDeps extends Pick<BundleContext, 'store' | 'trust' | 'pushes'> {
  readonly images: BundleContext['images'] & Pick<ImageIntake, 'imported'>
  readonly plans: { newest(): readonly Statement<Plan>[] }
  readonly retention: Pick<BundleContext, 'during'>
  readonly rollouts: Pick<BundleContext, 'assertPossible'> & {
    acceptPlan(plan: Uint8Array, before: boolean): unknown
    submit(plan: Uint8Array, signal: AbortSignal): Promise<Pick<RolloutStatusView, 'phase'>>
  }
  acceptPolicy(statement: Uint8Array): Promise<void>
  /** Stores a document and gossips it to all members. */
  spread(kind: 'policy' | 'plan', statement: Uint8Array): Promise<void>
  labels(): { readonly group: string }
  /** Returns the reason why this host cannot run an image, or null if there is none. */
  problemWith(manifest: Manifest, signal: AbortSignal): Promise<string | null>
}

/** A bundle ready to be streamed, with a suggested file name. */
export interface BundleDownload extends Pick<BundleExport, 'size' | 'send'> {
  readonly name: string
}

const contextOf = ({
  store,
  trust,
  images,
  pushes,
  plans,
  retention,
  rollouts,
  acceptPolicy,
  spread,
}: BundleDeps): BundleContext => ({
  store,
  trust,
  images,
  pushes,
  plansFor: image => plans.newest().filter(({ body }) => body.image === image),
  assertPossible: rollouts.assertPossible,
  async acceptPolicy(statement) {
    await acceptPolicy(statement)
    await spread('policy', statement)
  },
  during: retention.during,
})

/** Prepares an image for download as a bundle. Throws `refused` if it is incomplete or unsigned. */
export async function exportImage(
  deps: BundleDeps,
  image: StoredImage,
  options: ExportOptions,
): Promise<BundleDownload> {
  const { size, send } = await exportBundle(contextOf(deps), image, options)
  const { name, version } = image.manifest
  return { name: `${name.replaceAll('/', '_')}-${version}.bundle`, size, send }
}

/** Imports a bundle file, and starts any plans in the bundle that target this node's group. */
export async function importImage(
  deps: BundleDeps,
  path: string,
  options: { signal: AbortSignal; onProgress: (progress: { done: number; total: number }) => void },
): Promise<Imported> {
  deps.trust.demand()
  const file = await openBundleFile(path)
  try {
    const { image, newChunks, policies, plans } = await importBundle(contextOf(deps), file, options)
    const { name, version, size, chunks } = image.manifest
    if (newChunks > 0) deps.images.imported(image)
    const begun: Imported['plans'][number][] = []
    for (const plan of plans) begun.push(await startPlan(deps, plan, options.signal))
    const problem = begun.some(({ started }) => started) ? await deps.problemWith(image.manifest, options.signal) : null
    const found = { digest: image.digest, name, version, size, chunks, newChunks, policies, plans: begun }
    return problem === null ? found : { ...found, problem }
  } finally {
    await file.close()
  }
}

/**
 * Submits a plan to the ledger, which decides whether the rollout starts. A plan for another group is gossiped instead.
 */
async function startPlan(
  { plans, rollouts, labels, spread }: BundleDeps,
  plan: Statement<Plan>,
  signal: AbortSignal,
): Promise<Imported['plans'][number]> {
  const { group, generation } = plan.body
  const answer = (started: boolean, reason = ''): Imported['plans'][number] => ({ group, generation, started, reason })
  try {
    if (group !== labels().group) {
      rollouts.acceptPlan(plan.bytes, false)
      await spread('plan', plan.bytes)
      return answer(
        false,
        `the plan is not for this node's group (${labels().group}), so it was forwarded to other members`,
      )
    }
    const wasKnown = plans.newest().some(({ id }) => id === plan.id)
    const { phase } = await rollouts.submit(plan.bytes, signal)
    return wasKnown && isOver(phase) ? { ...answer(true), repeated: true } : answer(true)
  } catch (error) {
    return answer(false, toFleetError(error).message)
  }
}
