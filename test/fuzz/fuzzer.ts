import { type Random, seededRandom } from '../../protocol/index.ts'
import { loadCorpus } from './corpus.ts'
import type { Coverage } from './coverage.ts'
import { mutate } from './mutate.ts'
import { check, heapInUse, STALL } from './oracles.ts'
import { Broken, type Target } from './target.ts'

/** The number of inputs to run between coverage samples. Inputs are batched because a sample takes several ms. */
const BATCH = 256
/** The number of inputs run before the first heap measurement, to fill caches and compile the code. */
const WARM_UP = 5_000
/** Allowed heap growth per run: enough for the fuzzer's own state, but not for a per-input leak. */
const GROWTH = 24 * 1024 * 1024
/**
 * The maximum number of distinct rejection messages to track. Without a limit, a decoder that quotes its input would
 * keep adding new messages.
 */
const MAX_KINDS = 100

export interface Finding {
  readonly reason: string
  readonly input: Uint8Array
}

export interface Report {
  readonly target: string
  /** CPU time and wall time, which differ on a busy machine. */
  readonly seconds: { readonly processor: number; readonly clock: number }
  readonly executions: number
  /** The number of inputs that the code under test accepted as valid. */
  readonly taken: number
  /** The number of covered blocks. */
  readonly parts: number
  /** The run time of the slowest input, in milliseconds. Each timing is the minimum of several tries. */
  readonly slowest: number
  readonly heap: { readonly before: number; readonly after: number }
  readonly findings: readonly Finding[]
  /** Inputs that each add coverage, smallest first. */
  readonly corpus: readonly Uint8Array[]
}

export interface Options {
  /**
   * The wall-clock duration of the run. On a busy machine, the run continues until it has also used `seconds / 2` of
   * CPU time.
   */
  readonly seconds: number
  readonly seed: number
  readonly coverage: Coverage
  readonly tell: (line: string) => void
}

/**
 * Runs mutated inputs for `seconds`. Inputs that add coverage are kept for further mutation. `seed` initializes the
 * random number generator.
 */
export async function fuzz(target: Target, { seconds, seed, coverage, tell }: Options): Promise<Report> {
  const random = seededRandom(seed)
  const findings = new Map<string, Finding>()
  const pool: Uint8Array[] = []
  const refusals = createKinds()
  let executions = 0
  let taken = 0
  let slowest = 0
  /**
   * Inputs slower than this many milliseconds are timed again with coverage off. The threshold falls after each batch,
   * so that the slowest input is measured even if it stays below STALL.
   */
  let bar = 1
  let before: number | undefined

  /** Runs one input and records any failure. Returns true if the target rejects the input with a new kind of error. */
  const run = async (input: Uint8Array): Promise<boolean> => {
    executions += 1
    try {
      const outcome = await check(target, input)
      if (outcome.refusal === undefined) taken += 1
      if (outcome.held > bar) {
        // The first timing is unreliable: it includes coverage overhead, garbage collection and other processes.
        const best = await coverage.without(() => fastest(target, input))
        slowest = Math.max(slowest, best)
        bar = STALL
        if (best > STALL) throw new Broken(`held the loop for ${Math.round(best)} ms`)
      }
      return outcome.refusal !== undefined && refusals.add(outcome.refusal)
    } catch (error) {
      const reason = (error as Error).message
      const kind = kindOf(reason.split('\n').slice(0, 2).join(' '))
      if (findings.has(kind)) return false
      findings.set(kind, { reason, input })
      tell(
        `${target.name}: finding after ${executions} runs, ${input.byteLength} bytes: ${reason.split('\n').slice(0, 4).join(' | ')}`,
      )
      return false
    }
  }

  const known = [...target.seeds(), ...loadCorpus(target.name)]
  coverage.clear()
  coverage.take()
  for (const input of known) {
    await run(input)
    const fresh = coverage.take()
    if (fresh !== undefined) coverage.count(fresh)
    pool.push(input)
  }
  const began = performance.now()
  const spent = startProcessorClock()
  let told = began
  while (performance.now() - began < seconds * 1000 || spent() < seconds / 2) {
    const batch = Array.from({ length: BATCH }, () => {
      const input = mutate(random, choose(random, pool), pool, target.maxBytes)
      return target.mend !== undefined && random.int(4) > 0 ? target.mend(input) : input
    })
    for (const input of batch) if (await run(input)) pool.push(input)
    const reached = coverage.take()
    if (reached !== undefined) {
      for (const input of batch) {
        await run(input)
        const fresh = coverage.take()
        if (fresh === undefined) continue
        coverage.count(fresh)
        pool.push(input)
      }
      // Also record the whole batch's coverage. Code that runs only after certain earlier inputs may be missed by the
      // reruns above, and would then count as new in every batch.
      coverage.count(reached)
    }
    bar *= 0.999
    if (before === undefined && executions > WARM_UP) before = heapInUse()
    if (performance.now() - told > 60_000) {
      told = performance.now()
      tell(
        `${target.name}: ${executions} runs, ${pool.length} inputs, ${coverage.parts()} parts, ${Math.round(spent())} s`,
      )
    }
    // Yield to the event loop, or a synchronous target would starve timers and signal handlers.
    await new Promise(resolve => setImmediate(resolve))
  }
  const parts = coverage.parts()
  const corpus = await smallest(target, pool, coverage)
  pool.length = 0
  const after = heapInUse()
  const heap = { before: before ?? after, after }
  if (after - heap.before > GROWTH)
    findings.set('heap', { reason: `the heap grew from ${heap.before} to ${after} bytes`, input: new Uint8Array() })
  return {
    target: target.name,
    seconds: { processor: spent(), clock: (performance.now() - began) / 1000 },
    executions,
    taken,
    parts,
    slowest,
    heap,
    findings: [...findings.values()],
    corpus,
  }
}

/** Returns a function that reports the CPU seconds used since this call. */
function startProcessorClock(): () => number {
  const since = process.cpuUsage()
  return () => {
    const { user, system } = process.cpuUsage(since)
    return (user + system) / 1e6
  }
}

/**
 * Picks the next input to mutate. Prefers small inputs, because they run faster and mutating them is more effective.
 */
function choose(random: Random, pool: readonly Uint8Array[]): Uint8Array {
  const newest = pool.slice(-64)
  const [one, other] = [random.pick(pool)!, random.pick(random.int(2) === 0 ? newest : pool)!]
  const [small, large] = one.byteLength <= other.byteLength ? [one, other] : [other, one]
  return random.int(16) === 0 && large.byteLength > 0 ? large : small
}

/** Times an input several times and returns the minimum in milliseconds, to filter out machine load. */
async function fastest(target: Target, input: Uint8Array): Promise<number> {
  let best = Number.POSITIVE_INFINITY
  for (let tries = 0; tries < 5; tries++) best = Math.min(best, (await check(target, input)).held)
  return best
}

/** A bounded set of messages that ignores differences in numbers, digests and quoted text. */
function createKinds() {
  const known = new Set<string>()
  return {
    /** Returns true if the message is of a new kind. */
    add(text: string): boolean {
      if (known.size >= MAX_KINDS || known.has(kindOf(text))) return false
      known.add(kindOf(text))
      return true
    },
  }
}

const kindOf = (text: string): string => text.slice(0, 500).replace(/"[^"]*"?|[0-9a-f]{8,}|\d+|12D3\w+/g, '#')

/** Minimises the pool to the inputs that add coverage beyond the target's seeds. */
async function smallest(target: Target, pool: readonly Uint8Array[], coverage: Coverage): Promise<Uint8Array[]> {
  coverage.clear()
  coverage.take()
  const refusals = createKinds()
  const isNews = async (input: Uint8Array): Promise<boolean> => {
    const outcome = await check(target, input).catch(() => undefined)
    const fresh = coverage.take()
    if (fresh !== undefined) coverage.count(fresh)
    const another = outcome?.refusal !== undefined && refusals.add(outcome.refusal)
    return fresh !== undefined || another
  }
  for (const seed of target.seeds()) await isNews(seed)
  const kept: Uint8Array[] = []
  for (const input of pool.toSorted((a, b) => a.byteLength - b.byteLength)) if (await isNews(input)) kept.push(input)
  return kept
}
