import { AGENT_LAYER, RUNS_RELEASES } from '../../../protocol/index.ts'
import { HostTroubles } from '../../alerts/index.ts'
import { wallClock } from '../../base/clock.ts'
import { type AppData, createAppData } from '../../data/index.ts'
import { createDataOwners, type DataOwners } from '../../host/drivers/index.ts'
import { IngressDirectory } from '../../host/ingress/index.ts'
import { createLogs, type Logs } from '../../host/logs/index.ts'
import { openPortGuard } from '../../host/ports/index.ts'
import type { PrivateNetwork } from '../../host/private-network/index.ts'
import { createUsage, type Usage } from '../../host/usage/index.ts'
import type { Ledger } from '../../ledger/index.ts'
import { usableAddresses } from '../../network/addresses/advertised.ts'
import {
  type AppPeers,
  createAppPeers,
  createIsolation,
  createPortSurvey,
  createPreflight,
  createProgramHost,
  createProgramUsers,
} from '../../rollout/apps/index.ts'
import {
  agentFeatures,
  builtInAgent,
  type Consents,
  createConsents,
  createDataLedger,
  createDrains,
  createEvacuation,
  createHostAvailability,
  createHostLock,
  createHostPermits,
  createLayerFactory,
  createMoveLedger,
  createReboots,
  createReleaseLayers,
  createRequirementsCache,
  Downtime,
  type Drains,
  type Evacuation,
  enterGroup,
  giveUpPermit,
  type HostLock,
  type LayerSet,
  Leases,
  openBootRecord,
  openFormerGroups,
  prepareLayerDirectories,
  type Reboots,
  type RequirementsCache,
  type StopRequest,
  storedGroup,
} from '../../rollout/index.ts'
import { createIngressRunner, type IngressRunner } from '../../rollout/ingress/index.ts'
import { createJobs, createOneOffs, type OneOffs } from '../../rollout/jobs/index.ts'
import type { DaemonContext } from './context.ts'
import { createHostServices, type HostServices } from './host-services.ts'
import type { ImageServices } from './images.ts'
import { localView, openNetwork } from './private-network.ts'

/** The components that run this host's apps, monitor them, and take the host out of service. */
export interface HostParts {
  readonly shared: HostServices
  /** Undefined under an unprivileged daemon. */
  readonly privateNetwork: PrivateNetwork | undefined
  readonly logs: Logs
  readonly usage: Usage
  readonly oneOffs: OneOffs
  readonly data: AppData
  readonly appPeers: AppPeers
  readonly ingress: IngressRunner
  readonly requirements: RequirementsCache
  readonly consents: Consents
  readonly drains: Drains
  readonly evacuation: Evacuation
  readonly reboots: Reboots
  readonly hostLock: HostLock
  readonly name: string
  /** Feature flags that this host announces in addition to those of its fleetd version. */
  readonly features: readonly string[]
  start(): void
  /** Prepares the host for membership in `group`. Call it before the host joins its fleet. */
  enterGroup(group: string): Promise<void>
  /** Call once the host has joined its fleet. */
  joined(): void
  /** Drains the host, stops its programs, and returns any problems. Afterwards, only `stop` may be called. */
  shutDown(onStep: (step: string) => void): Promise<readonly string[]>
  /** Ends the host's jobs and releases its ledger permit. Call it before the host leaves the fleet. */
  giveUpPermit(): Promise<void>
  /** Stops these components. The host's programs keep running unless `leave` is set. */
  stop(options: { leave: boolean }): Promise<void>
}

export interface HostInit {
  readonly imageServices: ImageServices
  readonly ledger: Ledger
  readonly layers: LayerSet
  requestStop(request: StopRequest): void
}

/** Builds the host's components. Resolves once every layer's driver has detected what is currently running. */
export async function createHost(context: DaemonContext, init: HostInit): Promise<HostParts> {
  const { node, config, live, health, memberNetwork } = context
  const { dataDir, directory, random, log } = node
  const { imageServices, ledger, layers, requestStop } = init
  const { images, store, holders } = imageServices
  const hostLock = createHostLock()
  let drains: Drains | undefined
  const isDrainedByOperator = (): boolean => drains?.isQuiet() === true
  const quiesce = (signal: AbortSignal): Promise<void> => services.quiesce(null, signal)
  const downtime = new Downtime({
    record: await openBootRecord(dataDir, log),
    layers: layers.all,
    isDrainedByOperator,
    log,
    quiesce,
    onChange(): void {
      onChange()
      layers.healthChanged()
    },
  })
  const isDrained = (): boolean => isDrainedByOperator() || downtime.isQuiet()
  const state = createHostAvailability(node, ledger, layers.all, isDrained, health.changed)
  const shared = await createHostServices(context, imageServices, state)
  const { services, promises, drift, secrets, evidence } = shared
  node.documents.onPolicyChange(layers.consentChanged)
  const consents = await createConsents(node, config.name, layers.consentChanged)
  const jobs = createJobs(node, {
    layers,
    ledger,
    isOutOfService: state.isOutOfService,
    beforePreDeploy: (...run) => data.planSnapshots.beforePreDeploy(...run),
  })
  const privateNetwork = await openNetwork(context)
  const releaseServices = (): void => {
    for (const [name, driver] of layers.drivers) services.release(name, driver.settings().services)
  }
  /** Updates services, health, host promises and jobs after a layer or the host's drain state has changed. */
  const onChange = (): void => {
    releaseServices()
    health.changed()
    privateNetwork?.changed()
    promises.reconsider()
    jobs.changed()
  }

  const acceptsReleases = config.releases ?? dataDir.acceptsReleases
  const resources = createProgramHost({ config, labels: live.expectedLabels, images, secrets })
  const apps = { config, layers, host: resources }
  const ports = await openPortGuard({
    dataDir: config.dataDir,
    log,
    isRestricted: (app): boolean => isolation.coDeployed(app, undefined) !== undefined,
  })
  const isolation = createIsolation(node, {
    ...apps,
    ports,
    images,
    services: {
      members: directory.all,
      ledger: ledger.known,
      manifest: (image, signal) => appPeers.manifest(image, signal),
    },
  })
  const dataOwners = await openDataOwners(context)
  const programHost = {
    ...resources,
    isolation,
    ports,
    network: privateNetwork,
    usableAddresses: () => usableAddresses(config),
    dataOwners,
    forbidDowngrade: () => dataDir.forbidDowngrade('0.3'),
  }
  const directories = await prepareLayerDirectories(node, config.layers, acceptsReleases)
  const requirements: RequirementsCache = createRequirementsCache({
    members: directory.all,
    plans: ledger.plans.get,
    now: node.now,
    manifest: (image, signal) => appPeers.manifest(image, signal),
  })
  const evacuation = createEvacuation(node, {
    requirements,
    value: () => ledger.known(node.labels().group),
    layers: layers.all,
    data: (): AppData => data,
    onChange,
  })
  const manifest: AppPeers['manifest'] = (image, signal) => appPeers.manifest(image, signal)
  const data: AppData = await createAppData({
    node,
    network: memberNetwork,
    hostName: config.name,
    drivers: layers.drivers,
    host: programHost,
    secrets,
    throttles: imageServices.throttles,
    ledger: createDataLedger(node, ledger, manifest),
    moves: createMoveLedger(node, ledger, requirements),
    limits: live.settings,
    manifest,
    coDeployed: isolation.coDeployed,
    assertConsent: consents.demand,
    isUpdating: app => layers.all.some(layer => layer.name === app && layer.holdsPermit()),
    onChange: health.changed,
  })
  const leases = new Leases(node, ledger, layers.drivers)
  const factory = createLayerFactory(node, {
    leases,
    config,
    launched: context.launched,
    layers,
    directories,
    ledger,
    images,
    shared,
    programHost,
    appData: data,
    consents,
    hostLock,
    downtime,
    holders,
    evacuation,
    onChange,
    requestStop,
  })
  for (const [name, layerConfig] of directories.initial) await factory.add(name, layerConfig)
  const agent = builtInAgent(config, process.env.FLEET_LAUNCHER, [...layers.drivers.keys()])
  if (agent.warning !== undefined) log.warn(agent.warning)
  if (agent.config !== undefined && agent.isInUse) await factory.add(AGENT_LAYER, agent.config)
  const builtIn = agent.config === undefined ? {} : { [AGENT_LAYER]: agent.config }

  const appPeers: AppPeers = createAppPeers({
    network: memberNetwork,
    members: directory.all,
    refreshMembers: () => directory.members()?.refresh(),
    store,
    layers: layers.all,
    dataOwners,
    random,
    programUsers: createProgramUsers(apps),
    forecast: isolation.forecast,
    networkWarnings: () => privateNetwork?.warnings() ?? [],
    preflight: createPreflight(node, {
      config: { ...config, layers: { ...config.layers, ...builtIn } },
      layers,
      host: programHost,
      acceptsReleases,
      data,
      services,
    }),
  })
  const ingress = await createIngressRunner(node, {
    network: memberNetwork,
    files: new IngressDirectory(config.dataDir),
    secrets,
    manifest: appPeers.manifest,
    variables: programHost.variables,
    value: () => ledger.known(node.labels().group),
  })
  ledger.subscribe(() => ingress.changed())
  const releaseLayers = createReleaseLayers(node, {
    peers: appPeers,
    acceptsReleases,
    hasAgent: agent.config !== undefined,
    has: name => layers.drivers.has(name),
    create: name => factory.create(name, name === AGENT_LAYER ? agent.config : undefined),
  })
  layers.subscribe(releaseLayers.observe)
  const logs = createLogs({
    network: memberNetwork,
    redact: secrets.redact,
    now: wallClock,
    layer(name) {
      const driver = layers.drivers.get(name)
      return driver && { driver, directory: directories.pathOf(name) }
    },
  })
  const usage = createUsage({ network: memberNetwork, drivers: layers.drivers, dataDir: dataDir.path, log })

  const { manifestOf } = programHost
  const oneOffs = await createOneOffs(node, {
    network: memberNetwork,
    layers,
    consents,
    isolation,
    data,
    jobs,
    manifestOf,
    redact: secrets.redact,
  })

  const permits = createHostPermits(node, config, ledger, layers.all)
  const maintenance = { permits, hostLock, layers: layers.all }
  drains = await createDrains(node, { ...maintenance, evacuation, quiesce, onChange })
  const reboots = await createReboots(node, { ...maintenance, groups: ledger, downtime })
  const { replicator, hints } = imageServices
  const troubles = new HostTroubles({
    disks: () => usage.disks(),
    minFree: () => live.settings().minFree,
    certificates: () => ingress.certificateProblems(),
    onChange: health.changed,
    log,
  })
  const reported = { services, promises, drift, drains, evacuation, troubles }
  health.setSources({ layers: layers.all, images, hints, replicator, ...reported })
  // The first member record must name the running instances, or other hosts would stop sending to them.
  releaseServices()
  privateNetwork?.watch(() => localView(layers, services, state.isOutOfService()))
  layers.markLoaded()
  const formerGroups = await openFormerGroups(node, ledger)
  return {
    shared,
    privateNetwork,
    logs,
    usage,
    oneOffs,
    data,
    appPeers,
    ingress,
    requirements,
    consents,
    hostLock,
    drains,
    evacuation,
    reboots,
    name: config.name,
    features: [...agentFeatures(config, agent), ...(acceptsReleases ? [RUNS_RELEASES] : [])],
    start() {
      ports?.watch(createPortSurvey(apps, isolation))
      for (const layer of layers.all) factory.start(layer)
      secrets.start()
      data.start()
      leases.start()
      ingress.start()
      drains.start()
      downtime.start(reboots.isLocked())
      services.start()
      promises.start()
      usage.start()
      troubles.start()
    },
    async enterGroup(group) {
      await enterGroup(dataDir, group, formerGroups, layers.all)
      await dataOwners.enter(group)
    },
    joined: formerGroups.start,
    async shutDown(onStep) {
      // Stop the rollout and drain state machines, so that they do not fail, replace or undrain a program during
      // shutdown. They start no new steps from here on; the later call to `stop` awaits those in progress.
      for (const part of [releaseLayers, drains, ...layers.all]) void part.stop()
      const [problems] = await Promise.all([downtime.shutDown(onStep), jobs.endAll()])
      return problems
    },
    async giveUpPermit() {
      await jobs.endAll()
      await giveUpPermit(node, { layers: layers.all, ledger: ledger.host.of(), drains, hostLock })
    },
    async stop({ leave }) {
      troubles.stop()
      downtime.stop()
      formerGroups.stop()
      leases.stop()
      await data.stop()
      await jobs.stop()
      await releaseLayers.stop()
      await logs.stop()
      await usage.stop()
      await ingress.stop()
      await secrets.stop()
      await promises.stop()
      await drains.stop()
      await drift.stop()
      await evidence.stop()
      await layers.stop({ leave })
      await ports?.stop()
      await privateNetwork?.stop({ leave })
      services.stop()
    },
  }
}

/** The data follows the stored group, and not the configured one: the old group's apps start once more before they stop. */
async function openDataOwners({ node }: DaemonContext): Promise<DataOwners> {
  const { dataDir, network, trust, log } = node
  const fleet = (): string | undefined => trust.authority()?.fleet
  const owners = createDataOwners({ dataDir: dataDir.path, node: network.self, fleet, log })
  const group = await storedGroup(dataDir)
  if (group !== undefined) await owners.enter(group)
  return owners
}
