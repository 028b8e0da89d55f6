import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { isEventFrame } from '../../membership/index.ts'
import {
  type DocumentKind,
  foundFleet,
  type InviteToken,
  isToken,
  type Millis,
  millis,
  type NodeId,
  parseToken,
  type Recovery,
  type RecoveryDraft,
  type Statement,
  toFleetError,
} from '../../protocol/index.ts'
import type { ImageStore } from '../../rollout/index.ts'
import type { LogTap } from '../base/log.ts'
import type { DataDir } from '../base/state/index.ts'
import { type Audit, type Auditor, lastNoted } from '../cluster/audit/index.ts'
import { type Checkup, createCheckup } from '../cluster/checkup/index.ts'
import type { Happenings } from '../cluster/event-bus.ts'
import type { Events } from '../cluster/events/index.ts'
import type { Members } from '../cluster/members/index.ts'
import { createQueries, type Queries } from '../cluster/queries/index.ts'
import type { Labels, Trust } from '../cluster/trust/index.ts'
import type { Config } from '../config/index.ts'
import type { Keeping } from '../host/drift/index.ts'
import type { EvidenceKeeper } from '../host/evidence/index.ts'
import { createHandlers, type Handlers } from '../host/handlers/index.ts'
import type { Logs } from '../host/logs/index.ts'
import type { Promises } from '../host/promises/index.ts'
import type { Secrets } from '../host/secrets/index.ts'
import type { Images, Retention, Scrub } from '../images/index.ts'
import type { Keeper, Orders } from '../images/replicas/index.ts'
import type { Pushes } from '../images/tags/index.ts'
import { assertLost, type Groups, handOnVotes, type Plans, recoveryOf, tendVoters } from '../ledger/index.ts'
import type { Ledgers, Survey } from '../ledger/registers.ts'
import { dispatchEvents } from '../network/events-topic.ts'
import { type Network, parseAddress } from '../network/index.ts'
import type { AppPeers } from '../rollout/apps/index.ts'
import { createKeepOrders, createRollouts, type KeepOrders, type Reboots, type Rollouts } from '../rollout/index.ts'
import { operatorKey } from './operator-key.ts'
import {
  assertOpenable,
  createGround,
  createGroupLedgers,
  createHoldings,
  createLayers,
  createStanding,
  type Doors,
  type Layers,
  openDoors,
  type StopRequest,
} from './wiring/index.ts'

/** How long an answer takes to reach whoever asked, milliseconds. */
const ANSWERED_IN = 100

/** The parts of a running daemon, as the service sees them. */
export interface Fleetd {
  readonly config: Config
  readonly version: string
  readonly startedAt: Millis
  readonly dataDir: DataDir
  readonly trust: Trust
  readonly network: Network
  readonly store: ImageStore
  readonly images: Images
  readonly pushes: Pushes
  readonly keeper: Keeper
  readonly copyOrders: Orders
  readonly retention: Retention
  readonly scrub: Scrub
  readonly ledgers: Ledgers
  readonly groups: Groups
  readonly plans: Plans
  readonly rollouts: Rollouts
  readonly reboots: Reboots
  readonly queries: Queries
  readonly checkup: Checkup
  readonly happenings: Happenings
  readonly logTap: LogTap
  readonly handlers: Handlers
  readonly audit: Audit
  readonly auditor: Auditor
  readonly keeping: Keeping
  readonly keepOrders: KeepOrders
  readonly evidence: EvidenceKeeper
  readonly promises: Promises
  readonly secrets: Secrets
  readonly logs: Logs
  readonly appPeers: AppPeers
  /** Undefined while the daemon belongs to no fleet. */
  members(): Members | undefined
  /** Undefined while the daemon belongs to no fleet. */
  events(): Events | undefined
  /** Makes this node a member, and starts to take part. */
  enter(token: InviteToken): Promise<void>
  /** Takes a policy or a revocation, wherever it came from, and tells the audit log when it was news. */
  acceptPolicy(statement: Uint8Array): Promise<void>
  acceptRevocation(statement: Uint8Array): Promise<void>
  acceptRecovery(statement: Statement<Recovery>): void
  /** What an operator may sign so that a ledger goes on without voters that are lost. Throws `refused` while a majority answers. */
  draftRecovery(group: string, signal: AbortSignal): Promise<RecoveryDraft>
  /** Throws `refused` while a majority of a ledger's voters answers. */
  assertLost(group: string, signal: AbortSignal): Promise<void>
  /** Passes a document on to all members, and to its own disk. */
  spread(kind: DocumentKind, statement: Uint8Array): Promise<void>
  labels(): Labels
  /** Takes up those settings of the next configuration that can change while it runs (RELOADABLE). Throws `refused` when the invite forbids a tag. */
  reload(next: Config): void
  changeTags(tags: Readonly<Record<string, string>>): Promise<void>
  api(): readonly string[]
  /** SHA-256 of the certificate that clients over TLS are shown. */
  apiFingerprint(): string | undefined
  /** `HOST:PORT` of the web page; undefined where there is none. */
  web(): string | undefined
  now(): Millis
  /** Resolves once it has stopped. `leave`: says goodbye first, and ends the programs. */
  stop(options: { leave: boolean }): Promise<void>
  /** Asked for through the API; the process ends after it. */
  requestStop(options: { leave: boolean }): void
}

/** Puts the parts together and starts them. */
export async function startFleetd(
  config: Config,
  dataDir: DataDir,
  version: string,
  log: Logger,
  logTap: LogTap,
  onStopRequest: (options: StopRequest) => void,
): Promise<Fleetd> {
  const ground = await createGround(config, dataDir, version, log)
  const { trust, network, audit, witness, auditor, happenings, roster, present, now, latest, random } = ground
  const labels = (): Labels => present.labels

  const queries = createQueries({
    network,
    trust,
    epoch: dataDir.epoch,
    members: roster.members,
    tell: query => happenings.tell({ type: 'query', query }),
    now,
    random,
    log,
  })
  const handlers = await createHandlers({
    config,
    happenings,
    store: dataDir,
    self: () => ({
      id: network.self,
      name: config.name,
      ...labels(),
      tags: roster.members()?.record().tags ?? labels().tags,
    }),
    nameOf: node => roster.find(node)?.name,
    now,
    log,
  })
  let host: Layers | undefined
  const holdings = await createHoldings(
    ground,
    () => host?.inUse(),
    image => isBrought(image),
  )
  const { plans, ledgers, groups, local, isBrought } = createGroupLedgers(ground, () => rollouts)
  const isRevoked = (node: NodeId): boolean => trust.authority()?.revoked.has(node) === true
  const voting = { self: network.self, roster, ledgers, groups, isRevoked, now, log }
  const handOn = (heir: NodeId | undefined, signal: AbortSignal): Promise<void> => handOnVotes(voting, heir, signal)
  host = await createLayers(ground, holdings, groups, local.ledger, handOn, onStopRequest)
  const { layers, services, promises, keeping, evidence, reboots, drains, consents, bound } = host
  const keepOrders = await createKeepOrders({
    ...{ network, trust, store: dataDir, keeping, drains, consents },
    note: audit.note,
    now,
  })
  const rollouts = createRollouts({
    trust,
    network,
    groups,
    plans,
    local,
    layers,
    onRuling: host.observe,
    drains,
    members: roster,
    group: () => labels().group,
    spread: plan => roster.spread('plan', plan.bytes),
    isFree: () => bound() === undefined,
    onLack: () => roster.members()?.askAgain(),
    note: audit.note,
    noted: await lastNoted(audit),
    now,
    latest,
    random,
    log,
  })
  const checkup = createCheckup({
    network,
    members: roster.all,
    disk: async () => ({ path: dataDir.path, ...(await holdings.retention.space()) }),
    healthScore: () => roster.members()?.stats().healthScore ?? 0,
    damagedChunks: () => holdings.scrub.stats().lacking,
    twin: () => roster.members()?.twin() ?? null,
    now,
    wall: Date.now,
    random,
  })
  const { copyOrders } = holdings
  const standing = createStanding(ground, {
    ...{ handlers, groups, ledgers, local, rollouts, services, copyOrders },
    bound: host.bound,
  })
  const survey = async (group: string, signal: AbortSignal): Promise<Survey> =>
    ledgers.survey(group, await groups.gather(group, signal), signal)
  let doors: Doors | undefined
  let untend: (() => void) | undefined

  const fleetd: Fleetd = {
    config,
    version,
    startedAt: now(),
    dataDir,
    trust,
    network,
    store: holdings.store,
    images: holdings.images,
    pushes: holdings.pushes,
    keeper: holdings.keeper,
    copyOrders,
    retention: holdings.retention,
    scrub: holdings.scrub,
    ledgers,
    groups,
    plans,
    rollouts,
    reboots,
    queries,
    checkup,
    happenings,
    logTap,
    handlers,
    audit,
    auditor,
    keeping,
    keepOrders,
    evidence,
    promises,
    secrets: host.secrets,
    logs: host.logs,
    appPeers: host.appPeers,
    members: roster.members,
    events: standing.events,
    enter: standing.enter,
    acceptPolicy: standing.acceptPolicy,
    acceptRevocation: standing.acceptRevocation,
    acceptRecovery: standing.acceptRecovery,
    async draftRecovery(group, signal) {
      const found = await survey(group, signal)
      const recovery = recoveryOf(found, { members: roster.all, plans, now, random })
      return { recovery, silent: [...found.silent].map(([node, reason]) => ({ node, reason })) }
    },
    assertLost: async (group, signal) => assertLost(await survey(group, signal)),
    spread: roster.spread,
    labels,
    reload(next) {
      standing.reload(next)
      void doors?.renew()
    },
    changeTags: standing.changeTags,
    api: () => doors?.api() ?? [],
    apiFingerprint: () => doors?.apiFingerprint(),
    web: () => doors?.web(),
    now,
    async stop({ leave }) {
      untend?.()
      const handled = handlers.stop()
      // The goodbye takes half a second, in which the answer to who asked for it gets out too.
      if (leave) await (roster.members()?.leave() ?? sleep(ANSWERED_IN))
      await doors?.close()
      queries.stop()
      groups.stop()
      rollouts.stop()
      await standing.close()
      await host.stop({ leave })
      await holdings.stop()
      await network.stop()
      await handled
      await witness.stop()
      await audit.stop()
      await latest.stop()
      await dataDir.close()
    },
    requestStop: onStopRequest,
  }

  await network.start({
    linkUp(peer) {
      roster.members()?.events.linkUp(peer)
      standing.events()?.network.linkUp(peer)
      holdings.pushes.linkUp(peer)
      witness.linkUp()
      host.secrets.linkUp(peer)
      // Who was away has something to tell, or to hear.
      local.look()
    },
    linkDown(peer, cause) {
      roster.members()?.events.linkDown(peer, cause)
      standing.events()?.network.linkDown(peer)
    },
    frame: (peer, frame) =>
      isEventFrame(frame) ? standing.events()?.network.frame(peer, frame) : roster.members()?.events.frame(peer, frame),
    heard: peer => roster.members()?.events.heard(peer),
    discovered: (peer, addresses) => roster.members()?.events.discovered(peer, addresses),
    moved: addresses => roster.members()?.changeRecord({ addresses: [...addresses] }),
    gossip: (topic, message, from) =>
      topic === 'members'
        ? (roster.members()?.gossip(message) ?? 'ignore')
        : topic === 'rollouts'
          ? groups.gossip(message)
          : dispatchEvents(message, {
              query: statement => queries.gossip.query(statement, from),
              answer: queries.gossip.answer,
              push: holdings.pushes.gossip,
              audit: witness.gossip,
              event: statement => standing.events()?.gossip(statement, from) ?? 'ignore',
            }),
  })
  await assertOpenable(fleetd)
  // A token says more than a setting that all hosts share.
  if (trust.authority() === undefined && config.init && !config.join.some(isToken)) {
    await standing.enter(foundFleet(await operatorKey(config.operatorKey), network.self, now()))
    log.info(
      { fleet: trust.demand().fleet, operatorKey: config.operatorKey },
      'a new fleet was made; its operator key is all that can change it: keep it safe',
    )
  } else if (trust.authority() !== undefined) await standing.takePart()
  await joinConfigured(fleetd, log)
  host.start()
  untend = tendVoters(voting)
  const eventHandlers = (): readonly string[] => present.settings.eventHandler.map(({ text }) => text)
  doors = await openDoors(fleetd, { eventHandlers, random, log })
  return fleetd
}

/** `--join`: an invite makes this node a member once; addresses are where members are looked for. */
async function joinConfigured(fleetd: Fleetd, log: Logger): Promise<void> {
  for (const target of fleetd.config.join) {
    if (isToken(target)) {
      // On later starts it may have expired. Its addresses are good all the same, for a host that was stopped before it had met anybody.
      const isNew = fleetd.trust.authority() === undefined
      const token = parseToken(target, isNew ? fleetd.now() : millis(0))
      try {
        await fleetd.enter(token)
      } catch (error) {
        const { code, message } = toFleetError(error)
        // It is a member already, whatever another invite would demand of it.
        if (isNew || code !== 'unauthorized') throw error
        log.warn(`this host stays the member that it is, without the invite of --join: ${message}`)
        fleetd.members()!.join(token.bootstrap)
      }
      continue
    }
    const members = fleetd.members()
    if (members === undefined)
      log.warn(
        { target },
        `this daemon has no certificate yet, and an address alone does not give it one: it needs an invite (fleetctl invite, on a member)`,
      )
    else members.join([parseAddress(target)])
  }
}
