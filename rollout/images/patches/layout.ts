// The memory layout for the patch worker threads. To keep thread startup fast, this file does not import `protocol`.

/** Size limits for one patch window. They bound the memory of sender and receiver, whatever the image's size. */
export const WINDOW_BYTES = { targets: 2 * 1024 * 1024, sources: 4 * 1024 * 1024 } as const
/** The maximum number of target chunks in one patch window. The same limit applies to source chunks. */
export const MAX_WINDOW_CHUNKS = 1024

/**
 * Offsets in the memory shared by a worker thread and the daemon: the target chunks, then the zstd dictionary. The
 * dictionary is a zero byte followed by the source chunks. The zero byte stops zstd from mistaking the chunks for a
 * trained dictionary.
 */
export const SHARED = {
  targetsAt: 0,
  dictionaryAt: WINDOW_BYTES.targets,
  sourcesAt: WINDOW_BYTES.targets + 1,
  bytes: WINDOW_BYTES.targets + 1 + WINDOW_BYTES.sources,
} as const
