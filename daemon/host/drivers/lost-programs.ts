// Stops the programs of layers whose directory was deleted while they ran, as when a host is reset and joins again.
// Nothing on disk refers to them any more, so the app's next start would run a second copy on the same data.
import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { APP_DATA, LAYERS } from '../../base/state/index.ts'
import { call, stopContainer } from './container/engine.ts'
import { leadsTo, listProcesses } from './process/process-table.ts'
import { markedRunOf } from './process/run-markers.ts'
import { RunProcesses } from './process/run-processes.ts'
import { isRunOf } from './process/unrecorded-run.ts'

const GRACE_MS = 10_000

export async function stopLostPrograms(dataDir: string, log: Logger): Promise<void> {
  const directoryOf = (layer: string): string => join(dataDir, LAYERS, layer)
  const isLost = (layer: string): boolean => !layer.startsWith('.') && !existsSync(directoryOf(layer))
  const list = (name: string): Promise<string[]> => readdir(join(dataDir, name)).catch(() => [])
  const withData = (await list(APP_DATA)).filter(isLost)
  if (withData.length === 0 && (await list(LAYERS)).length > 0) return
  const runs = new Map<string, string>()
  for (const pid of listProcesses()) {
    const run = await markedRunOf(pid)
    if (run === undefined || !isLost(run.layer) || !isRunOf(directoryOf(run.layer), run.name)) continue
    // A daemon in a container may use the same path for another directory.
    if (await leadsTo(pid, `root${dataDir}`, dataDir)) runs.set(run.name, run.layer)
  }
  const dataPaths = [...withData, ...runs.values()].map(layer => join(dataDir, APP_DATA, layer))
  if (dataPaths.length > 0)
    for (const engine of ['podman', 'docker'] as const) await stopContainers(engine, dataPaths, log)
  const stop = async ([name, layer]: [string, string]): Promise<void> => {
    log.warn({ layer }, `the program of layer ${layer} has outlived the layer's directory; stopping it`)
    const processes = new RunProcesses({ name, directory: directoryOf(layer), leader: undefined })
    await processes.endWithin(GRACE_MS, new AbortController().signal)
  }
  await Promise.all([...runs].map(stop))
}

/** Removes the containers that mount one of `dataPaths`. Their names cannot be derived: they hold the old node's id. */
async function stopContainers(name: 'podman' | 'docker', dataPaths: readonly string[], log: Logger): Promise<void> {
  const linesOf = async (...args: string[]): Promise<string[]> =>
    (await call({ name }, args).catch(() => '')).toString().split('\n').filter(Boolean)
  for (const id of await linesOf('ps', '--quiet', '--filter=name=^/?fleetd-')) {
    const targets = await linesOf(
      'container',
      'inspect',
      '--format={{range .Mounts}}{{println .Destination}}{{end}}',
      id,
    )
    const data = targets.find(target => dataPaths.includes(target))
    if (data === undefined) continue
    log.warn(`container ${id} still uses ${data}, but its layer's directory is gone; stopping it`)
    const [seconds] = await linesOf('container', 'inspect', '--format={{json .Config.StopTimeout}}', id)
    await stopContainer({ name }, id, 1000 * Number(seconds) || GRACE_MS).catch(() => undefined)
    await linesOf('rm', '--force', id)
  }
}
