import { FleetError } from '../errors.ts'

const MAX_GIB = 170
/** About what `LIMITS.chunkIndex` allows for content with chunks of the usual size. */
export const MAX_IMAGE_BYTES: number = MAX_GIB * 2 ** 30

/** Throws `too-large` if no image can hold this much. `what` is the subject of the message. */
export function assertFits(bytes: number, what: string): void {
  if (bytes > MAX_IMAGE_BYTES)
    throw new FleetError('too-large', `${what} is over ${MAX_GIB} GiB, the limit for an image; make it smaller`)
}
