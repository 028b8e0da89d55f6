import type { LaunchToken } from '../../../protocol/index.ts'
import { AGENT, APP, IN_PLACE, SURGE, systemStrategy } from '../../../rollout/index.ts'
import { pause } from '../../base/time-limit.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { MonitoredLayer } from '../../host/drift/index.ts'
import {
  createDriver,
  type Driver,
  type LayerConfig,
  NETWORK_DRAIN_MS,
  type ProgramHost,
} from '../../host/drivers/index.ts'
import type { Services } from '../../host/services/index.ts'
import type { Holders, Images } from '../../images/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import type { HostConfig } from '../host-config.ts'
import type { HostLock } from '../host-lock.ts'
import type { Downtime } from '../maintenance/downtime.ts'
import { appsOn } from '../maintenance/host-permits.ts'
import type { Evacuation } from '../placement/evacuation.ts'
import type { Consents } from './consents.ts'
import { createDataGate } from './data-gate.ts'
import type { LayerDirectories } from './directories.ts'
import { createLayerEvidence, type EvidenceSources, type LayerEvidence } from './evidence.ts'
import { createLayerImages } from './images.ts'
import type { LayerInit } from './init.ts'
import { type IntentStore, openIntentStore } from './intent-store.ts'
import { createLayer, type Layer } from './layer.ts'
import type { LayerSet } from './layer-set.ts'
import { createLayerMembers } from './members.ts'
import { withRestarts } from './restarts.ts'
import { createSuccession } from './successor.ts'

export interface StopRequest {
  /** Leave the fleet and stop the programs. */
  readonly leave: boolean
  /** Set if another fleetd process will start in place of this one. */
  readonly restart?: true
}

export interface LayerFactory {
  /**
   * Adds a layer to the set once its driver has detected what is running. Without `config`, the layer runs releases.
   */
  add(name: string, config?: LayerConfig): Promise<Layer>
  start(layer: Layer): void
  /** Adds and starts a layer while the daemon runs. */
  create(name: string, config?: LayerConfig): Promise<void>
}

export interface LayerFactoryInit {
  readonly config: HostConfig
  readonly launched: LaunchToken | undefined
  readonly layers: LayerSet
  readonly directories: LayerDirectories
  readonly ledger: Ledger
  readonly images: Images
  readonly shared: EvidenceSources & { readonly services: Pick<Services, 'quiesce'> }
  readonly programHost: ProgramHost
  readonly appData: LayerInit['appData']
  readonly leases: LayerInit['leases']
  readonly consents: Consents
  readonly hostLock: HostLock
  readonly downtime: Downtime
  readonly holders: Holders
  readonly evacuation: Evacuation
  onChange(): void
  requestStop(request: StopRequest): void
}

type LayerKind = Pick<LayerInit, 'strategy' | 'lockMode'>

/** Chooses how a layer is replaced. A layer that is not in the host's configuration runs an app's releases. */
function kindOf(config: LayerConfig | undefined, { surge, system }: Driver, { attempts }: IntentStore): LayerKind {
  if (config === undefined) return { strategy: APP }
  if (config.driver === 'agent') return { strategy: AGENT, lockMode: 'exclusive' }
  if (surge !== undefined) return { strategy: SURGE, lockMode: 'exclusive' }
  if (system === undefined) return { strategy: IN_PLACE }
  const { isRestorable, trial } = system
  const boot = { hasTrial: trial !== undefined, isOnTrial: trial?.isRunning() === true, report: system.report() }
  return { strategy: systemStrategy({ ...boot, isRestorable, attempts }), lockMode: 'system' }
}

export function createLayerFactory(node: NodeContext, init: LayerFactoryInit): LayerFactory {
  const { dataDir, network, audit, latest, random, log } = node
  const { config, launched, layers, directories, ledger, shared, consents, hostLock, requestStop } = init

  /** Keeps one entry object per layer, because the drift monitor compares entries by identity. */
  const monitored = new Map<string, MonitoredLayer>()
  // Re-evaluate every layer after a clock correction, which can open a rollout window or make a plan valid.
  latest.onCorrected(() => {
    for (const layer of layers.all) layer.taintsChanged()
  })
  const watchForDrift = (name: string): void => shared.drift.watch(monitored.get(name)!)
  const isHostDrained = (): boolean => init.downtime.isQuiet() || node.directory.find(network.self)?.drained != null

  async function add(name: string, layerConfig?: LayerConfig): Promise<Layer> {
    await directories.shareIfNeeded(name, layerConfig)
    const images = createLayerImages(
      node,
      init.images,
      init.holders,
      name,
      layerConfig?.driver === 'agent',
      layers.reserve,
    )
    const members = createLayerMembers(node, ledger, launched, name)
    const bare = createDriver(layerConfig, {
      host: init.programHost,
      layer: name,
      directory: directories.pathOf(name),
      files: dataDir.spared,
      node: network.self,
      random,
      log: log.child({ layer: name }),
      imageFiles: init.images.files,
      restart: () => requestStop({ leave: false, restart: true }),
      succession: createSuccession(node, { hostName: config.name, launched, layer: name, members, images }),
    })
    const driver = withRestarts(init.downtime.add(name, bare), {
      layer: name,
      ledger,
      group: () => node.labels().group,
      state: () => layer.status().state,
      isHostDrained,
      isLoadingDump: () => init.appData?.isLoadingDump(name) === true,
      collect: (...details) => evidence.collect(...details),
      note: audit.note,
      log,
    })
    const intents = await openIntentStore(node, name, directories.pathOf(name), driver, consents)
    await driver.start()
    const entry: MonitoredLayer = {
      name,
      driver,
      labelOf: () => layer.status().version,
      tainted: () => layer.taintsChanged(),
    }
    const evidence: LayerEvidence = createLayerEvidence(shared, entry, images.labelOf)
    const layer: Layer = createLayer({
      layer: name,
      ...kindOf(layerConfig, driver, intents),
      isBuiltIn: layerConfig !== undefined && config.layers[name] === undefined,
      node: network.self,
      driver,
      ledger: ledger.host.of(name),
      images,
      members,
      evidence,
      dataGate: createDataGate(node, name, driver, init.programHost),
      appData: layerConfig === undefined ? init.appData : undefined,
      leases: layerConfig === undefined ? init.leases : undefined,
      consents,
      intents,
      hostLock,
      host: {
        name: config.name,
        zone: config.zone,
        siblings: () => layers.siblingsOf(name),
        siblingsHealth: () => layers.healthBeside(name),
        downtime: init.downtime,
        onHealth: () => layers.healthChanged(name),
        apps: () => appsOn(layers.all.filter(each => (each.status().digest ?? each.wanted()) !== null)),
        async quiesce(signal) {
          const byName = pause(driver.settings().privateInstances.length > 0 ? NETWORK_DRAIN_MS : 0, signal)
          await Promise.all([shared.services.quiesce(driver.surge === undefined ? name : null, signal), byName])
        },
        onChange: init.onChange,
        onFlip() {
          watchForDrift(name)
          layers.flipped(name)
        },
        beforeLeave: init.evacuation.beforeRetirement,
        stay: init.evacuation.stay,
        onRetired: () => requestStop({ leave: true }),
      },
      note: audit.note,
      now: latest,
      steady: node.now,
      random,
      log,
    })
    layers.add(layer, driver)
    monitored.set(name, entry)
    return layer
  }

  function start(layer: Layer): void {
    layer.start()
    watchForDrift(layer.name)
  }

  return {
    add,
    start,
    async create(name, layerConfig) {
      const layer = await add(name, layerConfig)
      start(layer)
      layers.catchUp(layer)
    },
  }
}
