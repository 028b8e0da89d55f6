import { setTimeout as pause } from 'node:timers/promises'
import type { Daemon } from '../support/daemons.ts'
import { fetchFrom } from '../support/http.ts'
import { eventually } from '../support/wait.ts'

/** How often a daemon is looked at for one sample, and how long after each other. Milliseconds. */
const LOOKS = 3
const BETWEEN_LOOKS = 300

/** What would grow in a daemon that leaks, right after its garbage was collected. */
export interface Gauges {
  /** Bytes. */
  readonly heap: number
  readonly files: number
  /** Sockets, timers and the like. */
  readonly resources: number
  /** Of all emitters and event targets (listeners.mjs). */
  readonly listeners: number
  /** Resident bytes; reported, and held against nobody: what the allocator keeps is not a leak. */
  readonly resident: number
}

/** What a daemon has to be started within, for its gauges to be read. */
export const GAUGED = ['env', `NODE_OPTIONS=--trace-warnings --import=${new URL('listeners.mjs', import.meta.url)}`]

/** Has a daemon that is `GAUGED` collect its garbage, and reads what is left. */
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
  // What is only under way at one moment is no leak, and on a busy machine there is always something.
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
