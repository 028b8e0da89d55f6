import { noise } from '../support.ts'

/** Text that compresses to about half, and shares nothing with that of another seed. */
export const text = (size: number, seed: number): Buffer => Buffer.from(noise(size / 2, seed).toString('hex'))

/** A copy with one byte changed in every `step`, so that no chunk and hardly any piece of a chunk stays the same. */
export function edited(content: Uint8Array, step = 1500): Buffer {
  const copy = Buffer.from(content)
  for (let at = 0; at < copy.length; at += step) copy[at] = 0x21
  return copy
}
