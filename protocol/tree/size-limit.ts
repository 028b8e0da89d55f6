import { FleetError } from '../errors.ts'

const MAX_GIB = 170
/** The maximum size of an image: roughly what `LIMITS.chunkIndex` allows with chunks of average size. */
export const MAX_IMAGE_BYTES: number = MAX_GIB * 2 ** 30

/** Throws `too-large` if `bytes` exceeds the image size limit. `what` names the content in the message. */
export function assertFits(bytes: number, what: string): void {
  if (bytes > MAX_IMAGE_BYTES)
    throw new FleetError('too-large', `${what} is over ${MAX_GIB} GiB, the limit for an image; make it smaller`)
}
