import { randomInt } from 'node:crypto'
import type { Logger } from 'pino'
import { type LaunchToken, type Millis, type NodeId, parseLaunchToken, seededRandom } from '../../../protocol/index.ts'
import { createClock, wallClock, wholeMillis } from '../../base/clock.ts'
import { tuneForFleetOf } from '../../base/large-fleet.ts'
import type { DataDir } from '../../base/state/index.ts'
import { createTrustedClock } from '../../base/trusted-clock.ts'
import { type Auditor, createAuditor, createWitness, openAudit, type Witness } from '../../cluster/audit/index.ts'
import { createEventBus, type EventBus } from '../../cluster/event-bus.ts'
import { FleetClock } from '../../cluster/fleet-clock.ts'
import { createFleetDocuments } from '../../cluster/fleet-documents.ts'
import { createInviteRegistry, createInvites, type Invites } from '../../cluster/invites/index.ts'
import { takeDeltas } from '../../cluster/legacy/whole-messages.ts'
import { createMemberDirectory } from '../../cluster/members/directory.ts'
import { Metered } from '../../cluster/metered.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import { createTimeCheck } from '../../cluster/time-check.ts'
import { openTrust } from '../../cluster/trust/open.ts'
import { createRefusalLog, type RefusalLog } from '../../cluster/trust/refusal-log.ts'
import { openRoll } from '../../cluster/trust/roll.ts'
import { createRollSync } from '../../cluster/trust/roll-sync.ts'
import type { Config } from '../../config/index.ts'
import { createLiveConfig, type LiveConfig } from '../../config/live-config.ts'
import { createLibp2pNetwork, type Network, withAddressLookup } from '../../network/index.ts'
import { createSubscriptions } from '../../network/subscriptions.ts'
import { createHealthReporter, type HealthReporter } from '../../rollout/index.ts'

/** The shared services that the other wiring files depend on. */
export interface DaemonContext {
  readonly node: NodeContext
  /** The configuration at startup. */
  readonly config: Config
  readonly live: LiveConfig
  readonly version: string
  /** Like `node.now`, but with sub-millisecond precision, for measuring round-trip times. */
  readonly exactNow: () => Millis
  /**
   * Like `node.network`, but it also reaches members that are not neighbours, by dialling their advertised addresses.
   */
  readonly memberNetwork: Network
  readonly refusals: RefusalLog
  readonly invites: Invites
  readonly witness: Witness
  readonly auditor: Auditor
  readonly eventBus: EventBus
  readonly health: HealthReporter
  /** The launch token, present if this host was launched to replace another host. */
  readonly launched: LaunchToken | undefined
}

export async function createDaemonContext(
  config: Config,
  dataDir: DataDir,
  version: string,
  log: Logger,
): Promise<DaemonContext> {
  const exactNow = createClock()
  const now = wholeMillis(exactNow)
  const latest = await createTrustedClock(dataDir, wallClock, log)
  const random = seededRandom(randomInt(2 ** 31))
  const directory = createMemberDirectory(random)
  const knownPeers = (await dataDir.peers.load()).length
  tuneForFleetOf(knownPeers)
  const roll = await openRoll(dataDir, log)
  const refusals = createRefusalLog(now, log)
  const registry = createInviteRegistry()
  const trust = await openTrust({
    dataDir,
    directory,
    roll,
    now: wallClock,
    latest,
    onChange: () => network.reconsider(),
    onUnknown: () => syncRoll(),
    onRefused: refusals.note,
    inviteStatus: registry.status,
    onUse: use => invites.admitted(use),
  })
  const metered = new Metered({
    isWanted: config.metered,
    directory,
    network: () => network,
    fleet: () => trust.demand().fleet,
    random,
    log,
  })
  const polledPeers = (): ((isUrgent?: boolean) => NodeId[]) => {
    const filter = metered.pollFilter()
    return isUrgent => (isUrgent ? directory.alivePeers() : filter(directory.alivePeers()))
  }
  const network: Network = createLibp2pNetwork({
    key: dataDir.key,
    listen: config.listen,
    advertise: config.advertise,
    interfaces: config.interface,
    mdns: config.mdns,
    lanOnly: config.lanOnly,
    relay: config.relay,
    addressesOf: node => directory.find(node)?.addresses ?? [],
    metered,
    admission: trust,
    log,
  })
  const subscriptions = createSubscriptions()
  const syncRoll = createRollSync({ roll, network, random, log })
  subscriptions.links({ linkUp: syncRoll })
  createTimeCheck({ network, peers: polledPeers(), latest, wall: wallClock, log })
  const fleetClock = new FleetClock({
    network,
    peers: polledPeers(),
    expectsPeers: knownPeers > 0,
    wall: wallClock,
    monotonic: () => performance.now(),
    log,
  })
  let witness: Witness | undefined
  const { epoch } = dataDir
  const audit = await openAudit({
    directory: dataDir.path,
    node: network.self,
    version,
    epoch,
    now,
    wall: wallClock,
    log,
    onGrown: kinds => witness?.grown(kinds),
  })
  witness = await createWitness({
    network,
    trust,
    db: dataDir.db,
    audit,
    epoch,
    knows: directory.knows,
    takesDeltas: () => takeDeltas(directory.all()),
    isListed: node => directory.find(node) !== undefined,
    now,
    random,
    log,
  })
  witness.grown(['started'])
  subscriptions.links({ linkUp: witness.linkUp })
  subscriptions.eventsTopic('audit', witness.gossip)
  const live = createLiveConfig(config, { store: dataDir, trust, directory, log })
  const documents = createFleetDocuments({ trust, directory, audit, latest, log })
  const memberNetwork = withAddressLookup(network, node => directory.find(node)?.addresses ?? [])
  const eventBus = createEventBus(error => log.error({ err: error }, 'event listener threw'))
  const invites: Invites = await createInvites({
    registry,
    trust,
    directory,
    audit,
    now: wallClock,
    log,
    files: dataDir,
    network: memberNetwork,
  })
  subscriptions.links({ linkUp: invites.linkUp })
  documents.onPolicyChange(invites.policyChanged)
  eventBus.subscribe(({ type }) => type === 'members' && invites.membersChanged())
  const { labels } = live
  return {
    node: {
      dataDir,
      network,
      subscriptions,
      trust,
      directory,
      metered,
      documents,
      audit,
      labels,
      now,
      latest,
      fleetClock,
      random,
      log,
    },
    config,
    live,
    version,
    exactNow,
    memberNetwork,
    invites,
    refusals,
    witness,
    auditor: createAuditor({ network, trust, audit, witness, alive: directory.alivePeers, now }),
    eventBus,
    health: createHealthReporter(directory),
    launched: config.replaces === undefined ? undefined : parseLaunchToken(config.replaces),
  }
}
