import type { Gauges } from './gauges.ts'

/** The factor by which the live heap may grow. */
const HEAP = 1.1
/** The allowed growth of each count: enough for ten extra connections, each of which has eleven listeners. */
const SLACK = { files: 10, resources: 10, listeners: 110 }

/** One reading of a process's gauges, taken while the faults are paused. `age` is the process's age in milliseconds. */
export interface Sample {
  readonly age: number
  readonly gauges: Gauges
}

/** One daemon process, from its start until it exits or the soak ends. */
export interface Life {
  readonly daemon: string
  readonly samples: readonly Sample[]
}

/** A process's first sample after warm-up, and its last sample. */
export interface Growth {
  readonly daemon: string
  readonly from: Sample
  readonly to: Sample
}

/** The growth of each process that has at least two samples after its first `warmUp` milliseconds. */
export function growths(lives: readonly Life[], warmUp: number): Growth[] {
  return lives.flatMap(({ daemon, samples }) => {
    const [from, ...later] = samples.filter(({ age }) => age >= warmUp)
    const to = later.at(-1)
    return from === undefined || to === undefined ? [] : [{ daemon, from, to }]
  })
}

/** Returns a message for each gauge that grew too much. */
export function faultsOf({ daemon, from, to }: Growth): string[] {
  const faults: string[] = []
  const since = `between minute ${minutes(from.age)} and minute ${minutes(to.age)} of its life`
  if (to.gauges.heap > from.gauges.heap * HEAP)
    faults.push(`the heap of ${daemon} grew from ${mib(from.gauges.heap)} to ${mib(to.gauges.heap)} MiB ${since}`)
  for (const what of ['files', 'resources', 'listeners'] as const)
    if (to.gauges[what] > from.gauges[what] + SLACK[what])
      faults.push(`${daemon} had ${from.gauges[what]} ${what} and has ${to.gauges[what]}, ${since}`)
  return faults
}

export const mib = (bytes: number): string => (bytes / 2 ** 20).toFixed(1)
export const minutes = (milliseconds: number): string => (milliseconds / 60_000).toFixed(1)
