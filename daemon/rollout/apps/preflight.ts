import { join } from 'node:path'
import {
  type Capability,
  capabilitiesOfMembers,
  FleetError,
  type HostVerdict,
  type LayerLimit,
  LIMITS,
  layerLimitIn,
  maximumOfLayers,
  type Preflight,
  type Release,
  settings,
  toFleetError,
} from '../../../protocol/index.ts'
import { LAYERS } from '../../base/state/index.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { AppData } from '../../data/index.ts'
import {
  assertForwardsAreFree,
  createRuntimes,
  expandRun,
  isOwnUser,
  isRoot,
  type LayerConfig,
  releaseWorkload,
  type Workload,
} from '../../host/drivers/index.ts'
import { memoryForReleases } from '../../host/memory.ts'
import type { Services } from '../../host/services/index.ts'
import { type HostApps, runningWorkload } from './host-apps.ts'
import { portConflict } from './port-conflicts.ts'
import { lackOfRoom } from './room-for-both.ts'

export interface PreflightInit extends HostApps {
  readonly acceptsReleases: boolean
  readonly data: Pick<AppData, 'verify'>
  readonly services: Pick<Services, 'layerOf' | 'offered'>
}

const refuse = (message: string): never => {
  throw new FleetError('refused', message)
}

/** Creates the preflight check. It runs before anything is changed, and reports why this host cannot run a release. */
export function createPreflight(
  { network, directory: members, labels, log }: NodeContext,
  init: PreflightInit,
): (question: Preflight, signal: AbortSignal) => Promise<HostVerdict> {
  const { config, host, layers, services } = init

  async function verifyRelease({ layer, kind }: Preflight, release: Release, signal: AbortSignal): Promise<string[]> {
    if (!init.acceptsReleases)
      refuse(
        config.releases === false
          ? 'the host has releases turned off; exclude it with rollout.select, or set "releases: true" in its configuration'
          : 'app deployments are off by default on this host, because an older fleetd created its data directory; set "releases: true" in its configuration and restart fleetd',
      )
    const others = layers.all.filter(each => each.name !== layer && !each.isGone())
    const limit = layerLimitIn(members.all())
    // A host keeps the apps that it had before an older member joined.
    const isNew = !layers.all.some(each => each.name === layer && !each.isEmpty())
    if (isNew && others.length >= limit.count) refuse(`the host already has ${maximumOfLayers(limit)}`)
    const workload = releaseWorkload(kind, release)
    verifyServices(layer, Object.keys(workload.run.services), limit)
    const directory = join(config.dataDir, LAYERS, layer)
    const runtimes = createRuntimes({ node: network.self, layer, directory, host, log })
    const { network: kindOfNetwork, domains, ingress } = workload.run
    if (kindOfNetwork === 'private') verifyGroup('network: private', 'joinsPrivateNetwork')
    if (domains ?? ingress) verifyGroup(domains ? 'domains' : 'ingress', 'servesDomains')
    await runtimes.verify(workload)
    const ofData = await init.data.verify(layer, workload, signal)
    const foreignData = await host.dataOwners?.conflict(layer)
    if (foreignData !== undefined) refuse(foreignData)
    const conflict = await portConflict(workload, { layers: others, configured: config.layers, host })
    if (conflict !== undefined) refuse(conflict)
    await host.secrets.resolve(workload.secrets, signal)
    const [variables, running] = [await host.variables(), await runningWorkload(init, layer)]
    await assertForwardsAreFree(expandRun(workload.run, variables), running && expandRun(running.run, variables))
    const { user } = workload.run
    const isIgnored = user !== undefined && !isOwnUser(user) && workload.runtime === 'process' && !isRoot()
    const notes = isIgnored
      ? [`fleetd is not running as root, so the program runs as fleetd's user and not as ${user}`]
      : []
    return [
      ...notes,
      ...ofData,
      ...(await verifyOrder(layer, release, workload)),
      ...(await runtimes.warnings(workload)),
    ]
  }

  async function verifyOrder(layer: string, release: Release, { run, runtime }: Workload): Promise<string[]> {
    const data = layers.all.find(({ name }) => name === layer)?.status().data
    const old = settings.startsFirst(run.order, data) ? await runningWorkload(init, layer) : undefined
    if (old === undefined || old.runtime === 'nothing') return []
    const running = layers.all.flatMap(each => {
      const { layer, digest } = each.status()
      return (digest === null || layer in config.layers ? undefined : host.manifestOf(digest)?.release) ?? []
    })
    const shortage = lackOfRoom(release, running, memoryForReleases(config.layers))
    if (shortage !== undefined) refuse(shortage)
    const mayChangeUser = isRoot() && (old.run.user !== run.user || old.runtime !== runtime)
    return mayChangeUser
      ? [`if this release runs as another user, this update uses stop-first, because FLEET_DATA has one owner`]
      : []
  }

  function verifyGroup(setting: string, capability: Capability): void {
    const [old] = capabilitiesOfMembers(members.inGroup(labels().group)).lacking(capability)
    if (old !== undefined) refuse(`"${setting}" needs a newer fleetd on every host of the group; upgrade ${old.name}`)
  }

  function verifyServices(layer: string, names: readonly string[], limit: LayerLimit): void {
    for (const name of names) {
      const owner = services.layerOf(name)
      if (owner !== undefined && owner !== layer)
        refuse(
          `${owner === null ? "the host's configuration" : `app ${owner}`} already defines a service named ${name}; choose a different name`,
        )
    }
    const offered = services.offered() ?? []
    const others = offered.filter(({ name }) => services.layerOf(name) !== layer)
    if (others.length + names.length > Math.max(limit.count, offered.length))
      refuse(
        `with this release, the host would offer more than ${limit.count} services, which is the limit for one host${limit.note}`,
      )
  }

  return async (question, signal) => {
    const configured = config.layers[question.layer]
    const layer = layers.all.find(({ name }) => name === question.layer)
    const hasLayer = layer !== undefined
    try {
      const { release } = question
      // Nothing may keep an app from being stopped or undeployed, since neither starts a program.
      const runsNothing = (release?.undeploy ?? release?.run.stopped) !== undefined
      const notes =
        configured !== undefined
          ? verifyConfigured(configured, question)
          : release === undefined || runsNothing
            ? []
            : await verifyRelease(question, release, signal)
      const dataLoss = runsNothing ? undefined : (await layer?.dataLoss())?.slice(0, LIMITS.reason)
      return { problem: null, hasLayer, notes, ...(dataLoss && { dataLoss }) }
    } catch (error) {
      return { problem: toFleetError(error).message.slice(0, LIMITS.reason), hasLayer, notes: [] }
    }
  }
}

function verifyConfigured({ driver }: LayerConfig, { layer, kind, release, restart }: Preflight): string[] {
  const has = `layer ${layer} in the host's configuration has the ${driver} driver`
  const isSupervised = driver === 'process' || driver === 'container'
  if (release?.run.stopped !== undefined) refuse(`${has}, which overrides the release, so it cannot be stopped`)
  if (restart) return isSupervised || driver === 'service' ? [] : refuse(`${has}, which does not support restarts`)
  if (release === undefined) return []
  if (release.undeploy !== undefined)
    return isSupervised ? [] : refuse(`${has}, so it cannot be undeployed; remove it from the configuration instead`)
  if (driver === 'agent' || driver === 'instance' || driver === 'machine')
    refuse(`${has}; use "fleetctl rollout start" to update that layer`)
  if (isSupervised && (kind === 'oci') !== (driver === 'container'))
    refuse(`${has}, but the release is ${kind === 'oci' ? 'a container image' : 'not a container image'}`)
  if (settings.hasPreDeploy(release.run)) refuse(`${has}, so it cannot run the release's preDeploy command`)
  return [
    `layer ${layer} is defined in the host's configuration, which overrides the release's run settings and secrets`,
  ]
}
