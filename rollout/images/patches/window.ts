import { CHUNK, decode, encode, FleetError } from '../../../protocol/index.ts'
import { MAX_WINDOW_CHUNKS, WINDOW_BYTES } from './layout.ts'

/** The maximum size of an encoded window. It allows for Zstandard's small overhead on incompressible content. */
export const MAX_ENCODED_WINDOW_BYTES = WINDOW_BYTES.targets + CHUNK.max

/**
 * One step of a patch: some chunks of an image, compressed with other chunks as the dictionary. A chunk is identified
 * by its position in the concatenated indexes of the image and the base image.
 */
export interface PatchWindow {
  readonly targets: readonly number[]
  /**
   * The chunks that form the compression dictionary. Each is in the base image or was produced by an earlier window.
   */
  readonly sources: readonly number[]
  /** A Zstandard frame. */
  readonly frame: Uint8Array
}

export const encodeWindow = ({ targets, sources, frame }: PatchWindow): Uint8Array =>
  encode([toRuns(targets), toRuns(sources), frame])

/** Decodes a patch window, without checking its positions against an index. Throws `corrupt` or `too-large`. */
export function decodeWindow(bytes: Uint8Array): PatchWindow {
  const raw = decode(bytes, MAX_ENCODED_WINDOW_BYTES)
  const [targets, sources, frame] = Array.isArray(raw) ? (raw as unknown[]) : []
  if (!(frame instanceof Uint8Array)) throw invalidPatch('a compressed block is malformed')
  return { targets: fromRuns(targets), sources: fromRuns(sources), frame }
}

/** Encodes ascending positions as one pair per consecutive run: the gap since the previous run, and the run length. */
export function toRuns(positions: readonly number[]): number[] {
  const runs: number[] = []
  let next = 0
  for (const position of positions) {
    if (runs.length > 0 && position === next) runs[runs.length - 1]! += 1
    else runs.push(position - next, 1)
    next = position + 1
  }
  return runs
}

/** Reverses `toRuns`. Throws `corrupt` if the input is malformed or has more than MAX_WINDOW_CHUNKS positions. */
export function fromRuns(runs: unknown): number[] {
  if (!Array.isArray(runs) || runs.length % 2 > 0 || !runs.every(each => Number.isSafeInteger(each) && each >= 0))
    throw invalidPatch('a list of chunks is malformed')
  const positions: number[] = []
  for (let at = 0, next = 0; at < runs.length; at += 2) {
    if (positions.length + runs[at + 1] > MAX_WINDOW_CHUNKS)
      throw invalidPatch('a compressed block has too many chunks')
    next += runs[at]
    for (let left: number = runs[at + 1]; left > 0; left--) positions.push(next++)
  }
  return positions
}

export const invalidPatch = (why: string): FleetError =>
  new FleetError('corrupt', `invalid image patch: ${why}`, { detail: { invalidPatch: true } })
/**
 * Whether an error was caused by a bad patch rather than a damaged stored chunk. Tests a flag instead of the error's
 * class, which is not preserved across threads.
 */
export const isInvalidPatch = ({ detail }: FleetError): boolean => detail?.invalidPatch === true
