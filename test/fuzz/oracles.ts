import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { FleetError } from '../../protocol/index.ts'
import { Broken, isRefusal, type Target } from './target.ts'

/** The maximum time for which untrusted input may block the event loop, in milliseconds. */
export const STALL = 50

const BASES: readonly object[] = [
  Object.prototype,
  Array.prototype,
  Uint8Array.prototype,
  Map.prototype,
  String.prototype,
  Function.prototype,
]
const owned = (): number => BASES.reduce<number>((sum, base) => sum + Reflect.ownKeys(base).length, 0)

/** The result of running one input. */
export interface Outcome {
  /** The rejection, or undefined if the input was accepted. */
  readonly refusal: string | undefined
  /** The longest event loop stall, in milliseconds. */
  readonly held: number
}

/** Runs an input. Throws `Broken` unless the target either accepts it, or rejects it with an allowed error code. */
export async function check(target: Target, input: Uint8Array): Promise<Outcome> {
  const before = owned()
  const compiledBefore = compiled
  const stopwatch = startStopwatch()
  let refusal: string | undefined
  let value: unknown
  try {
    value = target.run(input)
    if (value instanceof Promise) {
      stopwatch.follow()
      value = await value
    }
  } catch (error) {
    if (error instanceof Broken) throw error
    if (!isRefusal(error, target))
      throw new Broken(`threw ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`, {
        cause: error,
      })
    refusal = `${(error as FleetError).code} ${(error as FleetError).message}`
  }
  const held = stopwatch.stop()
  if (owned() !== before) throw new Broken('changed the prototype of everything')
  if (compiled !== compiledBefore) throw new Broken('compiled code out of what it was given')
  if (refusal === undefined) await target.verify?.(value as never, input)
  return { refusal, held }
}

/**
 * Measures event loop stalls, including time spent in microtasks. Uses the smaller of wall time and CPU time, because
 * other processes inflate wall time and V8's background threads inflate CPU time.
 */
function startStopwatch() {
  let since = performance.now()
  let spent = process.cpuUsage()
  let longest = 0
  let running = true
  const lap = (): void => {
    const now = performance.now()
    const { user, system } = process.cpuUsage(spent)
    longest = Math.max(longest, Math.min(now - since, (user + system) / 1_000))
    since = now
    spent = process.cpuUsage()
  }
  return {
    /** Times each event loop turn separately from here on. */
    follow() {
      const tick = (): void => {
        if (!running) return
        lap()
        setImmediate(tick)
      }
      setImmediate(tick)
    },
    stop() {
      running = false
      lap()
      return longest
    },
  }
}

let compiled = 0
/** Counts how often code is compiled at runtime. Ignores zod, which compiles fleetd's schemas on first use. */
export function watchCompiling(): void {
  const count = (): void => {
    if (!/[\\/]node_modules[\\/]zod[\\/]/.test(new Error().stack ?? '')) compiled += 1
  }
  globalThis.Function = new Proxy(Function, {
    construct(real, args, self) {
      count()
      return Reflect.construct(real, args, self)
    },
    apply(real, self, args) {
      count()
      return Reflect.apply(real, self, args)
    },
  })
}

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

/** Heap and external bytes in use after a garbage collection. */
export function heapInUse(): number {
  collect()
  collect()
  const { heapUsed, external } = process.memoryUsage()
  return heapUsed + external
}
