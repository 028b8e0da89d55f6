import type { Digest, Plan, Statement } from '../../../protocol/index.ts'
import type { ChunkReader, ChunkWriter, ImageCatalog, StoredImage } from '../../../rollout/index.ts'
import type { Trust } from '../../cluster/trust/index.ts'
import type { Pushes } from '../tags/index.ts'
import type { ImageIntake, ImageLookup } from '../types.ts'

/** What `exportBundle` and `importBundle` need from the daemon. */
export interface BundleContext {
  readonly store: ChunkReader & ChunkWriter & ImageCatalog
  readonly trust: Pick<Trust, 'demand'>
  readonly images: Pick<ImageLookup, 'heldChunks'> & Pick<ImageIntake, 'assertTrusted' | 'admit' | 'offer'>
  readonly pushes: Pick<Pushes, 'naming' | 'importPush'>
  /** The newest plan of each group and layer that rolls out this image. */
  readonly plansFor: (image: Digest) => readonly Statement<Plan>[]
  /** Throws `refused` for a plan with `coordination: local` that this node is not allowed to carry out. */
  readonly assertPossible: (plan: Statement<Plan>) => void
  /** Accepts the next policy in the chain and gossips it. */
  readonly acceptPolicy: (statement: Uint8Array) => Promise<void>
  /** Protects an image from collection while `work` runs. */
  readonly during: <T>(image: Digest, work: () => Promise<T>) => Promise<T>
}

export const titleOf = ({ manifest }: Pick<StoredImage, 'manifest'>): string => `${manifest.name}:${manifest.version}`
