import { SHARED } from './layout.ts'
import * as zstd from './zstd.ts'

/** A zstd frame to decompress. The source chunks that form its dictionary are already in the shared memory. */
export interface DecodeTask {
  readonly frame: Uint8Array
  readonly sourceBytes: number
  readonly targetBytes: number
}

export type DecodeCalls = {
  /** Returns the patch's next zstd frame to decode, or undefined after the last one. */
  next(): Promise<DecodeTask | undefined>
  /** Reports that the decoded chunks are in the shared memory, or that the zstd frame is invalid. */
  decoded(isValid: boolean): Promise<void>
}

/** Decompresses the windows of a patch, one at a time. */
export async function run(shared: SharedArrayBuffer, daemon: DecodeCalls, signal: AbortSignal): Promise<void> {
  const memory = new Uint8Array(shared)
  for (let task = await daemon.next(); task !== undefined; task = await daemon.next()) {
    signal.throwIfAborted()
    const dictionary = memory.subarray(SHARED.dictionaryAt, SHARED.sourcesAt + task.sourceBytes)
    const content = zstd.decompress(task.frame, dictionary, task.targetBytes)
    if (content !== undefined) memory.set(content, SHARED.targetsAt)
    await daemon.decoded(content !== undefined)
  }
}
