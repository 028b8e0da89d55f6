import { noise } from '../support.ts'

/** Generates text that compresses to about half its size. Texts with different seeds have no content in common. */
export const text = (size: number, seed: number): Buffer => Buffer.from(noise(size / 2, seed).toString('hex'))

/**
 * Copies `content` and overwrites one byte every `step` bytes, which changes every chunk and most pieces in each chunk.
 */
export function edited(content: Uint8Array, step = 1500): Buffer {
  const copy = Buffer.from(content)
  for (let at = 0; at < copy.length; at += step) copy[at] = 0x21
  return copy
}
