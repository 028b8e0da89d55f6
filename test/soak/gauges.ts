import { setTimeout as pause } from 'node:timers/promises'
import type { Daemon } from '../support/daemons.ts'
import { fetchFrom } from '../support/http.ts'
import { eventually } from '../support/wait.ts'

/** The number of readings per sample, and the interval between them in milliseconds. */
const LOOKS = 3
const BETWEEN_LOOKS = 300

/** Leak indicators, read right after a garbage collection. */
export interface Gauges {
  /** The live heap size in bytes. */
  readonly heap: number
  readonly files: number
  /** The number of active Node.js resources, such as sockets and timers. */
  readonly resources: number
  /** The total number of listeners on all emitters and event targets, as counted by listeners.mjs. */
  readonly listeners: number
  /** Resident bytes. Reported but not checked, because memory that the allocator retains is not a leak. */
  readonly resident: number
}

/** The command prefix that makes a daemon's gauges readable. */
export const GAUGED = ['env', `NODE_OPTIONS=--trace-warnings --import=${new URL('listeners.mjs', import.meta.url)}`]

/** Triggers a garbage collection in a `GAUGED` daemon, and reads its gauges. */
export async function gaugesOf(daemon: Daemon): Promise<Gauges> {
  const before = (await metricsOf(daemon)).get('fleet_collections_total') ?? 0
  const logged = daemon.log().length
  daemon.kill('SIGUSR2')
  const [, listeners] = await eventually(
    `${daemon.name} to count its listeners`,
    () => /^listeners: (\d+)$/m.exec(daemon.log().slice(logged)) ?? undefined,
  )
  const metrics = await eventually(`${daemon.name} to have collected its garbage`, async () => {
    const now = await metricsOf(daemon)
    return (now.get('fleet_collections_total') ?? 0) > before ? now : undefined
  })
  const all = [metrics]
  // Take the minimum of several readings, so that work in flight on a busy machine is not mistaken for a leak.
  while (all.length < LOOKS) {
    await pause(BETWEEN_LOOKS)
    all.push(await metricsOf(daemon))
  }
  const read = (name: string): number => {
    const values = all.map(each => each.get(name))
    if (values.includes(undefined)) throw new Error(`${daemon.name} has no metric ${name}`)
    return Math.min(...(values as number[]))
  }
  return {
    heap: read('fleet_heap_after_collection_bytes'),
    files: read('process_open_fds'),
    resources: read('nodejs_active_resources'),
    listeners: Number(listeners),
    resident: read('process_resident_memory_bytes'),
  }
}

export async function metricsOf(daemon: Daemon): Promise<Map<string, number>> {
  const { body } = await fetchFrom(daemon.socket, '/metrics')
  const lines = body.split('\n').filter(line => line !== '' && !line.startsWith('#'))
  return new Map(lines.map(line => line.split(' ')).map(([name, value]) => [name!, Number(value)]))
}
