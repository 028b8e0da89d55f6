import { basename, dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { type Digest, FleetError, type Manifest, type settings, type Use, useOf } from '../../protocol/index.ts'
import { APP_DATA } from '../base/state/index.ts'
import { type DataControl, type Driver, resolved, StackData, type Workload } from '../host/drivers/index.ts'
import type { DataContext } from './context.ts'
import type { Roots } from './copy/messages.ts'

export interface DataApp {
  readonly name: string
  readonly driver: Driver
  readonly control: DataControl
  readonly workload: Workload
  readonly image: Digest
  readonly manifest: Manifest | undefined
  /** FLEET_DATA. */
  readonly path: string
  /** Maps the names of the stack's volumes that it mounts to their paths. */
  readonly volumes: ReadonlyMap<string, string>
}

/** The apps of this host that share volumes, or one that shares none. Their data is copied and restored as a whole. */
export interface DataSet {
  /** The app that the snapshots are filed under, and whose settings apply. */
  readonly lead: DataApp
  readonly settings: settings.DataSettings | undefined
  readonly stack: string | undefined
  /** All that can write to the data, by name. */
  readonly writers: readonly DataApp[]
  /** Those whose FLEET_DATA is included. One that the lead's deployers may not deploy is in a set of its own. */
  readonly apps: readonly DataApp[]
  readonly volumes: ReadonlyMap<string, string>
  /** A private directory on the data's file system. */
  readonly work: string
}

/** An app's name starts with a letter or digit, so this cannot be the FLEET_DATA of an app. */
export const workRoot = ({ node }: DataContext): string => join(node.dataDir.path, APP_DATA, '.work')

function appOf({ host }: DataContext, name: string, driver: Driver): DataApp[] {
  const [control, image] = [driver.dataControl, driver.current().digest]
  const workload = control?.workload()
  if (control === undefined || workload === undefined || image === undefined) return []
  const [path, { stack }] = [host.dataDirectory(name), workload.run]
  const isShared = (volume: string): boolean =>
    stack !== undefined && dirname(volume) === StackData.beside(path, stack).volumes
  const volumes = new Map(
    control
      .volumes()
      .filter(isShared)
      .map(volume => [basename(volume), volume]),
  )
  return [{ name, driver, control, workload, image, manifest: host.manifestOf(image), path, volumes }]
}

const shareVolume = (a: DataApp, b: DataApp): boolean =>
  [...a.volumes].some(([name, path]) => b.volumes.get(name) === path)

/** Finds the data sets of this host's apps. */
export class DataSets {
  private cached: { readonly images: string; readonly sets: readonly DataSet[] } | undefined

  constructor(
    private readonly context: DataContext,
    private readonly hasSnapshots: (app: string) => boolean,
  ) {}

  /** For what is asked often. It may miss a change of the policy. */
  recent(): readonly DataSet[] {
    const images = [...this.context.drivers.values()].map(driver => driver.current().digest).join()
    if (this.cached?.images !== images) this.cached = { images, sets: this.all() }
    return this.cached.sets
  }

  find(app: string): DataSet | undefined {
    return this.all().find(({ apps }) => apps.some(({ name }) => name === app))
  }

  demand(app: string): DataSet {
    const found = this.find(app)
    if (found !== undefined) return found
    throw new FleetError('not-found', `${this.context.hostName} does not run ${app}; see "fleetctl ps ${app}"`)
  }

  private all(): DataSet[] {
    const byName = [...this.context.drivers].sort(([a], [b]) => (a < b ? -1 : 1))
    const apps = byName.flatMap(([name, driver]) => appOf(this.context, name, driver))
    const left = new Set(apps)
    return apps.flatMap(first => {
      if (!left.delete(first)) return []
      const found = [first]
      for (const app of found)
        for (const other of left) if (shareVolume(app, other) && left.delete(other)) found.push(other)
      const writers = apps.filter(app => found.includes(app))
      return this.setsOf(writers, writers, [])
    })
  }

  /** `taken` are the volumes that are in an earlier set. */
  private setsOf(writers: readonly DataApp[], left: readonly DataApp[], taken: readonly string[]): DataSet[] {
    if (left.length === 0) return []
    const settings = left.find(({ workload }) => workload.run.data !== undefined)?.workload.run.data
    const alike = left.filter(({ workload }) => isDeepStrictEqual(workload.run.data, settings))
    const lead = alike.find(({ name }) => this.hasSnapshots(name)) ?? alike[0]!
    const allowed = this.context.coDeployed(lead.name, lead.image)
    const apps = left.filter(app => app === lead || allowed === undefined || allowed.includes(app.name))
    const volumes = new Map(apps.flatMap(app => [...app.volumes]).filter(([name]) => !taken.includes(name)))
    const work = join(workRoot(this.context), lead.name)
    const others = this.setsOf(
      writers,
      left.filter(app => !apps.includes(app)),
      [...taken, ...volumes.keys()],
    )
    return [{ lead, settings, stack: lead.workload.run.stack, writers, apps, volumes, work }, ...others]
  }
}

/** The layout of a snapshot. Only an operator can make one of these paths a link, so such a link is followed. */
export async function rootsOf({ apps, volumes }: DataSet): Promise<Roots> {
  const real = async (entries: readonly (readonly [string, string])[]): Promise<Roots> =>
    Object.fromEntries(await Promise.all(entries.map(async ([name, path]) => [name, await resolved(path)])))
  return { apps: await real(apps.map(({ name, path }) => [name, path])), volumes: await real([...volumes]) }
}

/** What a key must be allowed to deploy in order to use the data. */
export const usesOf = ({ apps, stack }: DataSet, group: string): Use[] =>
  apps.map(({ name, manifest }) => ({ stack: stack ?? null, ...(manifest && useOf(manifest)), layer: name, group }))

export const releaseOf = ({ manifest }: DataApp): string | null =>
  manifest === undefined ? null : `${manifest.name}:${manifest.version}`
