/** The daemon's resource usage, as reported by probe.mjs. Memory is read after a full garbage collection. */
export interface Reading {
  /** The CPU time of the longest event loop turn since the previous reading. */
  readonly stallMs: number
  /** The longest stall caused by the daemon's scheduled garbage collections. `stallMs` excludes these stalls. */
  readonly scheduledGcMs: number
  /** The size of the JavaScript heap and its buffers. */
  readonly liveBytes: number
  readonly rssBytes: number
  readonly peakBytes: number
  readonly descriptors: number
}

export interface Outcome {
  readonly path: string
  /** The number of malformed inputs sent between `start` and `end`. */
  readonly inputs: number
  /** The number of attempts that the daemon ended before they reached the stage under test. */
  readonly missed: number
  /** The reading taken after the warm-up, which compiles the code and fills bounded caches. */
  readonly start: Reading
  readonly end: Reading
  /** The errors that the daemon logged. An extra entry is added if it failed to admit a valid member after the run. */
  readonly errors: readonly string[]
}

export const MB = 1024 * 1024
const MAX_STALL_MS = 100
/** The resource growth allowed per run. Smaller increases are noise, e.g. compiled code and allocator free lists. */
const MAX_LIVE_GROWTH_BYTES = 2 * MB
const MAX_RSS_GROWTH_BYTES = 20 * MB
const MAX_DESCRIPTOR_GROWTH = 4
const MAX_PEAK_BYTES = 256 * MB

export const longestStallMs = ({ start, end }: Outcome): number => Math.max(start.stallMs, end.stallMs)

/** Returns the reasons why a run failed, or an empty list if the run passed. */
export function faultsOf(outcome: Outcome): string[] {
  const { inputs, missed, start, end, errors } = outcome
  const growth = (of: keyof Reading): number => end[of] - start[of]
  const mb = (bytes: number): string => `${(bytes / MB).toFixed(1)} MB`
  const checks: [boolean, string][] = [
    [inputs <= missed, `only ${inputs} of ${inputs + missed} attempts reached the path`],
    [longestStallMs(outcome) > MAX_STALL_MS, `stall of ${Math.round(longestStallMs(outcome))} ms`],
    [growth('liveBytes') > MAX_LIVE_GROWTH_BYTES, `live memory grew by ${mb(growth('liveBytes'))}`],
    [growth('rssBytes') > MAX_RSS_GROWTH_BYTES, `resident memory grew by ${mb(growth('rssBytes'))}`],
    [growth('descriptors') > MAX_DESCRIPTOR_GROWTH, `${growth('descriptors')} descriptors stayed open`],
    [end.peakBytes > MAX_PEAK_BYTES, `memory peaked at ${mb(end.peakBytes)}`],
  ]
  return [...checks.filter(([failed]) => failed).map(([, fault]) => fault), ...errors]
}
