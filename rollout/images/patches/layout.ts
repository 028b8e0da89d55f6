// The jobs import this file, and none of `protocol`, so that their threads start quickly.

/** Limits on the content of one window. They bound the memory of both ends, whatever the size of the image. */
export const WINDOW_BYTES = { targets: 2 * 1024 * 1024, sources: 4 * 1024 * 1024 } as const
/** Limit on the targets, and on the sources, of one window. */
export const MAX_WINDOW_CHUNKS = 1024

/**
 * The memory that a job shares with the daemon: the targets, then the dictionary. A dictionary is one zero byte and
 * then the sources, so that zstd never mistakes their content for a trained dictionary.
 */
export const SHARED = {
  targetsAt: 0,
  dictionaryAt: WINDOW_BYTES.targets,
  sourcesAt: WINDOW_BYTES.targets + 1,
  bytes: WINDOW_BYTES.targets + 1 + WINDOW_BYTES.sources,
} as const
