import type { Digest, Plan, Statement } from '../../../protocol/index.ts'
import type { ImageStore, StoredImage } from '../../../rollout/index.ts'
import type { Trust } from '../../cluster/trust/index.ts'
import type { Images } from '../images.ts'
import type { Pushes } from '../tags/index.ts'

/** What bundles need of the daemon. */
export interface BundleContext {
  readonly store: ImageStore
  readonly trust: Pick<Trust, 'demand'>
  readonly images: Pick<Images, 'heldChunks' | 'assertTrusted' | 'admit' | 'offer'>
  readonly pushes: Pick<Pushes, 'naming' | 'bring'>
  /** Plans that bring this image: the newest for each layer of each group. */
  readonly plansFor: (image: Digest) => readonly Statement<Plan>[]
  /** Throws `refused` for a plan that is for this node alone to carry out, and that it may not. */
  readonly assertPossible: (plan: Statement<Plan>) => void
  /** Takes the next policy of the chain and passes it on. */
  readonly acceptPolicy: (statement: Uint8Array) => Promise<void>
  /** Keeps an image from being collected while the work goes on. */
  readonly during: <T>(image: Digest, work: () => Promise<T>) => Promise<T>
}

export const titleOf = ({ manifest }: Pick<StoredImage, 'manifest'>): string => `${manifest.name}:${manifest.version}`
