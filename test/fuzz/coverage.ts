import { type Profiler, Session } from 'node:inspector'

/** Tracks which code has run, using V8's precise block coverage, which needs no instrumented build. */
export interface Coverage {
  /** The code that ran since the last call and is not yet recorded, or undefined if there is none. */
  take(): Fresh | undefined
  /** Records the code returned by `take` as covered. */
  count(fresh: Fresh): void
  /** The number of covered blocks. */
  parts(): number
  /** Resets the recorded coverage. */
  clear(): void
  /** Runs `work` with coverage off, because coverage makes code several times slower. */
  without<T>(work: () => Promise<T>): Promise<T>
}

/** Newly covered code: for each function, a mask of the source bytes that ran. */
export type Fresh = ReadonlyMap<string, Uint8Array>

/** Starts measuring coverage of the scripts whose URL satisfies `ours`. */
export function watchCoverage(ours: (url: string) => boolean): Coverage {
  const session = new Session()
  session.connect()
  const post = (method: string, params?: object): unknown => {
    let answer: unknown
    // A same-thread inspector session calls back synchronously.
    session.post(method, params, (error, result) => {
      if (error !== null) throw new Error(`${method}: ${error.message}`)
      answer = result
    })
    return answer
  }
  post('Profiler.enable')
  const start = (): unknown => post('Profiler.startPreciseCoverage', { callCount: true, detailed: true })
  start()
  const covered = new Map<string, Uint8Array>()

  return {
    take() {
      const { result } = post('Profiler.takePreciseCoverage') as { result: Profiler.ScriptCoverage[] }
      const fresh = new Map<string, Uint8Array>()
      for (const { url, scriptId, functions } of result) {
        if (!ours(url)) continue
        for (const { ranges } of functions) {
          const ran = paint(ranges)
          const key = `${scriptId}:${ranges[0]!.startOffset}:${ranges[0]!.endOffset}`
          const known = covered.get(key)
          if (ran.some((byte, at) => byte === 1 && known?.[at] !== 1)) fresh.set(key, ran)
        }
      }
      return fresh.size > 0 ? fresh : undefined
    },
    count(fresh) {
      for (const [key, ran] of fresh) {
        const known = covered.get(key)
        if (known === undefined) covered.set(key, ran)
        else for (const [at, byte] of ran.entries()) known[at]! |= byte
      }
    },
    parts() {
      let parts = 0
      for (const bytes of covered.values())
        for (let at = 0; at < bytes.length; at++) if (bytes[at] === 1 && bytes[at - 1] !== 1) parts++
      return parts
    },
    clear: () => covered.clear(),
    async without(work) {
      post('Profiler.stopPreciseCoverage')
      try {
        return await work()
      } finally {
        start()
      }
    },
  }
}

/**
 * Converts coverage ranges to a mask of the source bytes that ran. Ranges are ordered outermost first, so a nested
 * range overrides the range around it.
 */
function paint(ranges: readonly Profiler.CoverageRange[]): Uint8Array {
  const [{ startOffset: from, endOffset: to }] = ranges as [Profiler.CoverageRange]
  const bytes = new Uint8Array(to - from)
  for (const { startOffset, endOffset, count } of ranges)
    bytes.fill(count > 0 ? 1 : 0, startOffset - from, endOffset - from)
  return bytes
}
