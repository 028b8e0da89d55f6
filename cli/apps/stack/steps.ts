// The steps of a stack deploy as values, and their order.
import { type AppView, type Dependencies, type Release, settings } from '../../../protocol/index.ts'
import type { Rollout } from '../deploy/roll-out.ts'

/** By app, whether it must be healthy first or only have started. */
export type Awaited = ReadonlyMap<string, keyof Dependencies>

export interface Step {
  readonly rollout: Rollout
  /** May also name apps that have no step, which are ignored. */
  readonly after: Awaited
  /** All apps that it depends on, which the plan records for later commands. */
  readonly dependsOn?: Awaited | undefined
  /** The app stays on its new release if another fails. */
  readonly keep: boolean
}

/**
 * Returns what an app waits for among those that change. An app that does not change passes its own dependencies on,
 * so that a worker still waits for the database behind an unchanged API.
 */
export function awaitedAmong(graph: ReadonlyMap<string, Awaited>, changing: ReadonlySet<string>, app: string): Awaited {
  const found = new Map<string, keyof Dependencies>()
  const through = new Set([app])
  for (const each of through)
    for (const [other, until] of graph.get(each) ?? []) {
      if (!changing.has(other)) through.add(other)
      else if (found.get(other) !== 'healthy') found.set(other, until)
    }
  return found
}

/** Sorts steps so that each follows what it waits for, and gives that by position. The steps must have no cycle. */
export function inOrder(steps: readonly Step[]): (Step & { readonly positions: Dependencies })[] {
  const byApp = new Map(steps.map(step => [step.rollout.layer, step]))
  const position = new Map<string, number>()
  const sorted: (Step & { readonly positions: Dependencies })[] = []
  const add = (app: string): void => {
    const step = byApp.get(app)
    if (step === undefined) return
    byApp.delete(app)
    for (const other of step.after.keys()) add(other)
    const until = (wanted: keyof Dependencies): number[] =>
      [...step.after].flatMap(([other, kind]) => (kind === wanted ? (position.get(other) ?? []) : []))
    position.set(app, sorted.push({ ...step, positions: { healthy: until('healthy'), started: until('started') } }) - 1)
  }
  for (const { rollout } of steps) add(rollout.layer)
  return sorted
}

/**
 * Whether a release may have changed data, which an earlier one then might not read. Files that hosts report count too,
 * unless they may be those of another app, in a volume that this one only reads.
 */
export function writesData({ run }: Pick<Release, 'run'>, app: Pick<AppView, 'data'> | undefined): boolean {
  const parse = (volumes: unknown): settings.Volume[] =>
    (Array.isArray(volumes) ? volumes : []).map(volume => settings.splitVolume(String(volume)))
  const isWritable = ({ options }: settings.Volume): boolean => !options.includes('ro')
  if (parse(run.volumes).some(volume => volume.source !== undefined && isWritable(volume) && !isSocket(volume)))
    return true
  const hasFiles = app?.data !== undefined && app.data.hidden !== true && app.data.hosts.length > 0
  return (
    hasFiles && parse(settings.volumesOf(run)).every(volume => isWritable(volume) || volume.source?.startsWith('/'))
  )
}

const isSocket = ({ source }: settings.Volume): boolean => source?.endsWith('.sock') === true
