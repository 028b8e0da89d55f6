import type { Digest } from '../../../protocol/index.ts'
import type { Donor } from './donor.ts'
import { chunkCalls, type ImageSource, layoutOf } from './source.ts'
import { run } from './unpack.job.ts'

/**
 * Unpacks an image into an empty directory: a tree as it is, a file as `image`, and a container image as an OCI image
 * layout. `seal` makes it durable. Throws `refused`, without writing outside the directory, for an entry that escapes
 * it, has an unsupported type, is a duplicate, precedes its parent, or has a name that is too long or not UTF-8.
 */
export async function unpackImage(
  store: ImageSource,
  digest: Digest,
  directory: string,
  { signal, donor }: { signal: AbortSignal; donor?: Donor | undefined },
): Promise<void> {
  await run({ image: await layoutOf(store, digest), directory, donor }, chunkCalls(store), signal)
}
