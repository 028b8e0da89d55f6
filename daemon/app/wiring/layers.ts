import { join } from 'node:path'
import {
  assertMayRun,
  type Digest,
  decode,
  encode,
  type LayerState,
  LIMITS,
  type Millis,
  millis,
  type NodeId,
  type Plan,
  type Statement,
} from '../../../protocol/index.ts'
import { type Intent, type LedgerValue, markOf } from '../../../rollout/index.ts'
import { type DataDir, LAYERS, share, shareWithPrograms } from '../../base/state/index.ts'
import { createKeeping, type Keeping, type KeptSlot } from '../../host/drift/index.ts'
import { createDriver, type Driver, endForgotten, isRoot, type LayerConfig } from '../../host/drivers/index.ts'
import { createEvidence, type EvidenceKeeper } from '../../host/evidence/index.ts'
import { createLogs, type Logs } from '../../host/logs/index.ts'
import { createPromises, type Promises } from '../../host/promises/index.ts'
import { createSecrets, type Secrets, withoutSecrets } from '../../host/secrets/index.ts'
import { createServices, type Services } from '../../host/services/index.ts'
import type { KeptFor } from '../../images/index.ts'
import type { Groups, HostLedger } from '../../ledger/index.ts'
import { addressed } from '../../network/index.ts'
import {
  type AppPeers,
  createAppPeers,
  createPreflight,
  createProgramHost,
  createReleaseLayers,
  storedReleaseLayers,
} from '../../rollout/apps/index.ts'
import {
  askForConfirmation,
  type Consents,
  createConsents,
  createDrains,
  createHostPermits,
  createLayer,
  createReboots,
  createTurns,
  type Drains,
  type Layer,
  predecessors,
  type Reboots,
} from '../../rollout/index.ts'
import type { Ground } from './context.ts'
import type { Holdings } from './images.ts'
import { boundLabels } from './kept-tags.ts'
import { createKin } from './successor.ts'

/** What a daemon is asked to end with. `restart`: another fleetd is started in its place. */
export interface StopRequest {
  readonly leave: boolean
  readonly restart?: true
}

/** How long a slot is kept from being given up because evidence of it has no copies yet: a node that is alone goes on in the end. Milliseconds. */
const COPY_PATIENCE = 20_000

/** What runs on this host, what it offers, and what watches over it. */
export interface Layers {
  readonly layers: readonly Layer[]
  readonly evidence: EvidenceKeeper
  readonly keeping: Keeping
  readonly services: Services
  readonly promises: Promises
  readonly reboots: Reboots
  readonly drains: Drains
  readonly consents: Consents
  readonly secrets: Secrets
  readonly logs: Logs
  readonly appPeers: AppPeers
  /** The ledger that is in force on this host says this. */
  observe(value: LedgerValue, plan: Statement<Plan> | undefined): void
  /** The images that the layers need, and what for. */
  inUse(): Generator<readonly [Digest, KeptFor]>
  /** What the host may be out of service for, in a sentence. */
  bound(): string | undefined
  start(): void
  /** `leave`: ends the programs as well. */
  stop(options: { leave: boolean }): Promise<void>
}

/** Resolves when every driver has found what it runs. */
export async function createLayers(
  ground: Ground,
  holdings: Holdings,
  groups: Groups,
  ledger: HostLedger,
  handOnVotes: (heir: NodeId | undefined, signal: AbortSignal) => Promise<void>,
  requestStop: (options: StopRequest) => void,
): Promise<Layers> {
  const { config, dataDir, network, trust, roster, vitals, audit, now, random, log } = ground
  const layers: Layer[] = []
  const drivers = new Map<string, Driver>()
  const evidence = await createEvidence({
    directory: dataDir.path,
    network,
    alive: roster.alivePeers,
    nameOf: node => (node === network.self ? config.name : (roster.find(node)?.name ?? node)),
    note: audit.note,
    now,
    log,
  })
  let drains: Drains | undefined
  const services = createServices({
    config: config.services,
    layer(name) {
      const layer = layers.find(layer => layer.name === name)
      return layer && { health: layer.health().health, state: layer.status().state }
    },
    drained: () =>
      drains?.isQuiet() === true ||
      layers.some(layer => layer.status().surges === true && layer.status().state === 'draining'),
    setting: { cwd: dataDir.path, env: {} },
    onChange: vitals.changed,
  })
  const promises = await createPromises({
    config: config.promises,
    store: dataDir,
    suspended: layer => (drains?.isQuiet() === true ? 'the host is drained' : suspendedBy(layers, layer)),
    replace: (layer, reason) => keeping.mark(layer, { why: 'promise', reason, by: '', due: millis(0) }),
    setting: { cwd: dataDir.path, env: {} },
    audit,
    onChange: vitals.changed,
    now,
    log,
  })
  /** Layers and drains say how the host is, and whether it has to keep what it promises. */
  const hostChanged = (): void => {
    for (const [name, driver] of drivers) services.release(name, driver.settings())
    vitals.changed()
    promises.reconsider()
  }
  const turns = createTurns()
  const consents = await createConsents({
    name: config.name,
    policy: () => ground.trust.authority()?.policy,
    group: () => ground.present.labels.group,
    store: dataDir,
    onChange() {
      for (const layer of layers) layer.consentChanged()
    },
    note: audit.note,
    now: ground.latest,
  })
  let seat = network.self
  const fetch = async (
    image: Digest,
    signal: AbortSignal,
    progress = (_: number): void => undefined,
  ): Promise<void> => {
    await holdings.images.fetch(image, {
      signal,
      withAll: true,
      onProgress: ({ done, total }) => progress(total === 0 ? 1 : done / total),
    })
  }
  const keeping = createKeeping({
    node: network.self,
    name: config.name,
    store: holdings.store,
    note: audit.note,
    during: holdings.retention.during,
    now,
    latest: ground.latest,
    random,
    log,
  })
  const { images } = holdings
  const group = (): string => ground.present.labels.group
  const peerNetwork = addressed(network, node => roster.find(node)?.addresses ?? [])
  const secrets = await createSecrets({ dataDir, network: peerNetwork, trust, roster, audit, group, now, log })
  const host = createProgramHost({ config, labels: () => boundLabels(ground), images, secrets })
  const root = join(dataDir.path, LAYERS)
  const acceptsReleases = config.releases ?? dataDir.acceptsReleases

  /** Without `layerConfig` the layer runs releases. */
  const addLayer = async (name: string, layerConfig?: LayerConfig): Promise<Layer> => {
    if (isRoot() && (layerConfig === undefined || isShared(name))) await share(join(root, name))
    const driver = createDriver(layerConfig, {
      host,
      layer: name,
      directory: join(root, name),
      node: network.self,
      random,
      log: log.child({ layer: name }),
      restart: () => requestStop({ leave: false, restart: true }),
      kin: createKin(
        ground,
        name,
        () => seat,
        (image, signal) => fetch(image, signal),
      ),
    })
    const intent = await loadIntent(dataDir, name)
    await driver.start()
    const layer = createLayer({
      layer: name,
      node: network.self,
      zone: config.zone,
      driver,
      ledger,
      intent,
      turns,
      async persistIntent(intent) {
        // First: a host that goes down for one plan is not let go down for another by the same word.
        const asks = intent?.act === 'replace' && (intent.kind === 'replace' || isOwnMark(driver, ground.latest()))
        if (asks) await consents.use(intent.plan)
        // It was for one replacement, however often that was tried.
        if (intent?.act === 'release' && (intent.outcome === 'ok' || intent.outcome === 'rolledback'))
          await consents.end()
        await dataDir.intent.save(name, intent === null ? null : encode(intent))
      },
      consent: consents.current,
      fetch,
      seat(plan) {
        const inherited = seatOn(ground, plan)
        seat = inherited ?? network.self
        return inherited
      },
      async depart(heir, signal) {
        await handOnVotes(heir, signal)
        await roster.members()?.leave()
      },
      onRetired: () => requestStop({ leave: true }),
      authorize(image, plan) {
        const { manifest, endorsement } = images.resolve(image)
        const own = plan?.body.layer === name && bringsImage(plan.body, image) ? plan : undefined
        assertMayRun(trust.demand(), { manifest, endorsement, layer: name, group: group(), plan: own })
      },
      unpack: (image, directory, signal) => holdings.images.unpack(image, directory, signal),
      unavailable: renewing =>
        renewing
          ? roster.outOfService(ground.present.labels.group, network.self)
          : roster.down(ground.present.labels.group),
      confirm: (node, signal) =>
        askForConfirmation(network, node, roster.alivePeers(), signal, {
          alone: ledger.isOwn(),
          layer:
            node === network.self
              ? { name, isKnownTo: peer => roster.find(peer)?.features.includes('releases') === true }
              : undefined,
          hasQuorum: async () => (await ledger.read(null, signal).catch(() => null)) !== null,
        }),
      labelOf(image) {
        const manifest = holdings.images.get(image)?.manifest
        return manifest === undefined ? null : `${manifest.name}:${manifest.version}`
      },
      conditionsOf: image => holdings.images.get(image)?.manifest,
      beside: () =>
        Object.fromEntries(layers.flatMap(other => (other.name === name ? [] : [[other.name, other.status().digest]]))),
      onFlip() {
        keeping.watch(watches.get(name)!)
        for (const other of layers) if (other.name !== name) other.besideChanged()
      },
      now: ground.latest,
      random,
      log,
      note: audit.note,
      async witness(cause, reason, signal) {
        const found = await keeping.evidence(name, cause, reason, signal)
        if (found !== undefined) await evidence.keep(withoutSecrets(found, secrets.redact))
      },
      witnessed: () => evidence.copied(COPY_PATIENCE),
      onChange: hostChanged,
      quiesce: signal => services.quiesce(driver.surge === undefined ? name : null, signal),
    })
    drivers.set(name, driver)
    layers.push(layer)
    watches.set(name, { name, driver, labelOf: () => layer.status().version, marked: () => layer.marked() })
    return layer
  }
  const watches = new Map<string, KeptSlot>()
  const startLayer = (layer: Layer): void => {
    layer.start()
    keeping.watch(watches.get(layer.name)!)
  }

  const released = acceptsReleases
    ? (await storedReleaseLayers(root)).filter(name => config.layers[name] === undefined)
    : []
  // An older fleetd unpacked private files as world-readable, so its layers stay closed unless they name a user.
  const isShared = (name: string): boolean =>
    released.includes(name) || (acceptsReleases && dataDir.acceptsReleases) || 'user' in (config.layers[name] ?? {})
  if (isRoot() && (acceptsReleases || Object.keys(config.layers).some(isShared)))
    await shareWithPrograms(dataDir.path, isShared)
  const supervised = Object.entries(config.layers).flatMap(([name, { driver }]) =>
    driver === 'process' || driver === 'container' ? [name] : [],
  )
  await endForgotten(root, new Set([...supervised, ...released]), { random, log })
  for (const [name, layerConfig] of Object.entries(config.layers)) await addLayer(name, layerConfig)
  for (const name of released) await addLayer(name)

  const appPeers = createAppPeers({
    ...{ network: peerNetwork, members: roster.all, store: holdings.store, layers, random },
    preflight: createPreflight({ node: network.self, config, acceptsReleases, host, layers, services, log }),
  })
  let ruling: Parameters<Layer['observe']> | undefined
  const releaseLayers = createReleaseLayers({
    node: network.self,
    peers: appPeers,
    tags: () => ground.present.labels.tags,
    has: name => drivers.has(name),
    async create(name) {
      const layer = await addLayer(name)
      startLayer(layer)
      if (ruling !== undefined) layer.observe(...ruling)
    },
    log,
  })
  const logs = createLogs({
    ...{ network: peerNetwork, roster, redact: secrets.redact, now, log },
    layer: name => (drivers.has(name) ? { driver: drivers.get(name)!, directory: join(root, name) } : undefined),
  })
  const permits = createHostPermits({
    node: network.self,
    zone: config.zone,
    group: () => ground.present.labels.group,
    groups,
    down: () => roster.outOfService(ground.present.labels.group, network.self),
    note: audit.note,
    now,
    log,
  })
  drains = await createDrains({
    node: network.self,
    store: dataDir,
    permits,
    turns,
    layers,
    quiesce: signal => services.quiesce(null, signal),
    onChange: hostChanged,
    note: audit.note,
    now,
    random,
    log,
  })
  const reboots = await createReboots({
    node: network.self,
    group: () => ground.present.labels.group,
    groups,
    permits,
    store: dataDir,
    turns,
    layers,
    now,
  })
  vitals.from({ layers, images: holdings.images, keeper: holdings.keeper, services, promises, keeping, drains })
  return {
    layers,
    evidence,
    keeping,
    services,
    promises,
    reboots,
    drains,
    consents,
    secrets,
    logs,
    appPeers,
    observe(value, plan) {
      ruling = [value, plan]
      for (const layer of layers) layer.observe(value, plan)
      if (acceptsReleases) releaseLayers.observe(value, plan)
    },
    bound: turns.reason,
    *inUse() {
      for (const driver of drivers.values()) {
        const { digest, previous } = driver.current()
        if (digest !== undefined) yield [digest, 'running']
        if (previous !== undefined) yield [previous, 'previous']
        for (const image of driver.holds()) if (image !== digest && image !== previous) yield [image, 'staged']
      }
      for (const layer of layers) {
        const wanted = layer.wanted()
        if (wanted !== null) yield [wanted, 'wanted']
      }
    },
    start() {
      for (const layer of layers) startLayer(layer)
      secrets.start()
      drains.start()
      services.start()
      promises.start()
    },
    async stop({ leave }) {
      await releaseLayers.stop()
      await logs.stop()
      await secrets.stop()
      await promises.stop()
      await drains.stop()
      await keeping.stop()
      await evidence.stop()
      for (const layer of layers) await layer.stop()
      await Promise.all([...drivers.values()].map(driver => driver.stop({ leaveRunning: !leave })))
      services.stop()
    },
  }
}

/** From the drained program to the one that has proved itself: the host is out of service, and how it does is the rollout's business. */
const UNDER_WAY: readonly LayerState[] = ['draining', 'starting', 'verifying', 'reverting']

/** Why the host need not keep a promise of this layer, or of none, at this moment. */
function suspendedBy(layers: readonly Layer[], name: string | undefined): string | null {
  const moving = layers.find(layer => {
    const { state, surges } = layer.status()
    // A host that another is made beside serves until it is drained.
    return surges === true ? state === 'draining' : UNDER_WAY.includes(state)
  })
  if (moving !== undefined) return `layer ${moving.name} is being replaced`
  const own = layers.find(layer => layer.name === name)
  return own !== undefined && own.status().digest === null ? `nothing is installed in layer ${own.name} yet` : null
}

/** A host that was launched in the place of another has that one's place in a plan that names it, from when it has left. */
function seatOn({ launched, network, roster }: Ground, plan: Statement<Plan> | undefined): NodeId | undefined {
  const names = (node: NodeId): boolean => plan?.body.roster.includes(node) === true
  if (launched === undefined || names(network.self)) return undefined
  const { node, seat } = launched.launch.body
  const status = roster.find(node)?.status
  if (status === 'alive' || status === 'suspect') return undefined
  // The plan may be older than the host that launched this one, and name the one before that.
  return [node, seat, ...predecessors(node, roster)].find(names)
}

/** The slot is to be put in place afresh, and no operator has said so: where a group is protected that takes their consent. */
const isOwnMark = (driver: Driver, now: Millis): boolean => {
  const mark = markOf(driver.current().marks, now)
  return mark?.due === true && !mark.ordered
}

async function loadIntent(dataDir: DataDir, layer: string): Promise<Intent | null> {
  const bytes = await dataDir.intent.load(layer)
  return bytes === undefined ? null : (decode(bytes, LIMITS.record) as Intent)
}

/** Whether a plan takes hosts to this image: its own, or a barrier on the way. */
const bringsImage = ({ image: own, previous, lineage }: Plan, image: Digest): boolean =>
  image === own || (image !== previous && lineage.some(past => past.barrier && past.image === image))
