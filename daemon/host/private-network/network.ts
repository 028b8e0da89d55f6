import { isIPv4 } from 'node:net'
import type { Logger } from 'pino'
import type { DnsClient } from '../../../protocol/api/index.ts'
import { FleetError, LIMITS, type PrivateNetworkRecord, toFleetError } from '../../../protocol/index.ts'
import { ipNumber, ipText, parseSubnet, type Subnet, subnetsOverlap, subnetText } from '../../../protocol/input/ipv4.ts'
import { yieldIfBusy } from '../../base/round-budget.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { JsonFile } from '../../base/state/index.ts'
import { isRoot, type NetworkAccess, type NetworkPlace } from '../drivers/index.ts'
import { knowsStacks, resolverFlags } from '../resolver/index.ts'
import { ipAddressesOf } from '../services/index.ts'
import { AddressBook, type Surroundings } from './address-book.ts'
import { blockAt, blockOf, hostAddressIn } from './addresses.ts'
import { describeClient } from './clients.ts'
import type { NetworkConfig } from './config.ts'
import { endpointText, hasTable, Kernel } from './kernel.ts'
import { announcedApps, type LocalView, NOTHING_YET } from './local.ts'
import { Paths } from './paths.ts'
import { type PeerSources, Peers } from './peers.ts'
import { otherRoutes } from './routes.ts'
import { keyFileIn, openAddresses, openPeers, type StoredAddresses, type StoredPeers } from './state.ts'
import { runTool } from './tools.ts'
import { type NetworkMember, type Topology, topologyOf } from './topology.ts'
import { guardWarning, type PeerFault, peerWarnings } from './warnings.ts'
import { openKey, verifyWireGuard, WireGuard, type WireGuardPeer } from './wireguard.ts'

/** How often the member list is compared, on a host that is on the network and on one that is not. */
const POLL_MS = { active: 100, idle: 1_000 }
const REPAIR_MS = 5_000
/** After a restart, keep the existing rules until the apps' checks have run. */
const STARTUP_MS = 5_000
/** Aliases travel in the member record, which has to hold much else. */
const MAX_ALIAS_CHARS = LIMITS.record / 4

/** The names that the DNS zone has for the private network. `name` has no zone suffix. */
export interface PrivateNames {
  group(): string
  /** The address that a name keeps on this host, and its instances. */
  lookUp(name: string): { readonly address: string; readonly instances: readonly string[] } | undefined
  describeClient(address: string): DnsClient
}

export interface PrivateNetwork extends NetworkAccess, PrivateNames {
  /** This host's part of its member record. Undefined while the group has no app on the network. */
  record(): PrivateNetworkRecord | undefined
  /** Starts to follow the host's apps. */
  watch(view: () => LocalView): void
  /** Call when an app or a service of this host has changed. */
  changed(): void
  /** The network stays up, unless the host is leaving. */
  stop(options: { readonly leave: boolean }): Promise<void>
}

export interface PrivateNetworkInit extends PeerSources {
  readonly dataDir: string
  readonly config: NetworkConfig & { readonly port: number }
  readonly log: Logger
  /** Set if no member will be heard from. The kernel's rules may be newer than the stored peers, so they are kept. */
  readonly isStandby?: boolean
  /** Puts the result of `record` into the member record. Throws if it does not fit. */
  announce(record: PrivateNetworkRecord | undefined): void
}

/** Returns undefined under an unprivileged daemon. */
export async function openPrivateNetwork(init: PrivateNetworkInit): Promise<PrivateNetwork | undefined> {
  if (!isRoot()) return undefined
  const addresses = await openAddresses(init.dataDir)
  if (addresses.isDamaged) init.log.warn("cannot read network.json; this host's apps restart on new private addresses")
  const network = new Network(init, addresses, await openPeers(init.dataDir))
  await network.update()
  return network
}

const notReady = (problem: string): FleetError =>
  new FleetError('unavailable', `the private network is not ready: ${problem}`)

class Network implements PrivateNetwork {
  private readonly range: Subnet
  private readonly book: AddressBook
  private readonly peers: Peers
  private readonly wireGuard: WireGuard
  private readonly kernel: Kernel
  private readonly paths = new Paths()
  private readonly inTurn = createSerialQueue()
  /** A second start of an app would otherwise find its subnet before the rules for it are loaded. */
  private readonly oneAttachment = createSerialQueue()
  private view: (() => LocalView) | undefined
  private key: string | undefined
  private topology: Topology | undefined
  private routes: readonly Subnet[] = []
  /** The attachments when the routes were last read. */
  private attached: unknown
  /** Why this host is not on the network although it should be. */
  private problem: string | undefined
  /** Set while the rules that an earlier daemon left are kept. */
  private keepsRulesUntil: number | undefined
  private repairAt = 0
  private logged: readonly string[] = []
  private queued: Promise<void> | undefined
  private timer: NodeJS.Timeout | undefined
  private isStopped = false

  constructor(
    private readonly init: PrivateNetworkInit,
    private readonly addressFile: JsonFile<StoredAddresses>,
    private readonly peerFile: JsonFile<StoredPeers>,
  ) {
    this.range = parseSubnet(init.config.range)!
    this.book = new AddressBook(init.self, this.range, addressFile.initial)
    this.peers = new Peers(init, peerFile.initial ?? [])
    this.wireGuard = new WireGuard(keyFileIn(init.dataDir), init.config)
    this.kernel = new Kernel(this.wireGuard)
    this.keepsRulesUntil = addressFile.initial && Number.POSITIVE_INFINITY
  }

  group(): string {
    return this.init.group()
  }

  lookUp(name: string): ReturnType<PrivateNames['lookUp']> {
    const [address, instances] = [this.book.names.get(name), this.topology?.targets.get(name)]
    return address === undefined || instances === undefined ? undefined : { address: ipText(address), instances }
  }

  describeClient(address: string): DnsClient {
    return describeClient(address, this.book, this.topology?.targets ?? new Map(), this.range)
  }

  record(): PrivateNetworkRecord | undefined {
    return this.topology && this.describe().network
  }

  watch(view: () => LocalView): void {
    this.view = view
    this.keepsRulesUntil &&= performance.now() + STARTUP_MS
    this.changed()
  }

  changed(): void {
    if (this.topology !== undefined) void this.update()
  }

  async stop({ leave }: { readonly leave: boolean }): Promise<void> {
    this.isStopped = true
    clearTimeout(this.timer)
    await this.inTurn(async () => {
      if (this.topology === undefined) return
      await (leave ? this.shutDown() : this.peerFile.save(this.peers.toStore()))
    }).catch(err => this.init.log.warn({ err }, 'cannot save or remove the private network'))
  }

  async verify(place: NetworkPlace): Promise<void> {
    const { self, members, group } = this.init
    try {
      await runTool('nft', ['list', 'tables'])
      await runTool('conntrack', ['--version'])
      const around = await this.surroundings()
      if (members().some(each => each.id !== self && each.group === group() && each.status !== 'left'))
        await verifyWireGuard()
      if (resolverFlags().length === 0)
        throw new Error('the host has no resolver; run "/usr/share/fleetd/set-resolver on"')
      await this.verifyNames(place)
      new AddressBook(self, this.range, this.book.toStore()).attach(place, around)
    } catch (cause) {
      throw new FleetError('refused', `cannot use the private network: ${(cause as Error).message}`, { cause })
    }
  }

  private async verifyNames({ layer, aliases = [], nameServers = [] }: NetworkPlace): Promise<void> {
    if ((nameServers.length > 0 || aliases.some(alias => alias.includes('.'))) && (await knowsStacks()) === false)
      throw new Error(`the host's resolver is too old for "dns" and for aliases with dots; upgrade the fleetd package`)
    const others = this.book.attachments.flatMap(each => (each.layer === layer ? [] : (each.aliases ?? [])))
    if (aliases.length > 0 && [...others, ...aliases].join(' ').length > MAX_ALIAS_CHARS)
      throw new Error(`the aliases of this host's apps would exceed ${MAX_ALIAS_CHARS} characters; remove some`)
  }

  attach(place: NetworkPlace, uid?: number): Promise<string> {
    return this.oneAttachment(async () => {
      const known = this.book.find(place)
      const isNew = known === undefined
      if (isNew || !this.book.hasNamesOf(place) || (uid !== undefined && !known.uids.includes(uid))) {
        await this.inTurn(() => this.allocate(place, uid))
        await this.update()
      }
      const subnet = this.subnetOf(place)
      // An app that has its subnet needs only the rules. A new subnet must also be announced.
      const problem =
        (isNew || this.topology === undefined ? this.problem : undefined) ?? this.kernel.problems.get('rules')
      if (problem === undefined && subnet !== undefined) return subnet
      if (isNew) this.book.detach(place)
      void this.update()
      throw notReady(problem ?? 'this host is changing its addresses')
    })
  }

  /** A new subnet is saved before anyone learns of it, or a restarted daemon could give it to another app. */
  private async allocate(place: NetworkPlace, uid: number | undefined): Promise<void> {
    const isNew = this.book.find(place) === undefined
    this.book.attach(place, await this.surroundings())
    this.book.setNames(place, { keeps: true })
    if (uid !== undefined) this.book.setUsers(place, uids => [...new Set([...uids, uid])])
    await this.addressFile.save(this.book.toStore()).catch(error => {
      if (!isNew) return
      this.book.detach(place)
      throw notReady(toFleetError(error).message)
    })
    this.keepsRulesUntil = undefined
  }

  subnetOf(place: NetworkPlace): string | undefined {
    const subnet = this.book.find(place)?.subnet
    return subnet === undefined ? undefined : ipText(subnet)
  }

  subnets(): string[] {
    return this.book.attachments.map(({ subnet }) => ipText(subnet))
  }

  async retain(layer: string, place: NetworkPlace | undefined, uid?: number): Promise<void> {
    if (!this.book.attachments.some(each => each.layer === layer)) return
    this.book.retain(layer, place)
    if (place !== undefined) this.book.setNames(place, { keeps: false })
    if (place !== undefined && uid !== undefined) this.book.setUsers(place, uids => uids.filter(each => each === uid))
    await this.update()
  }

  warnings(): string[] {
    const faults = new Map<NetworkMember, PeerFault | undefined>(this.topology?.faults)
    for (const [address, peer] of this.pathsToTest()) faults.set(peer, faults.get(peer) ?? this.paths.faultOf(address))
    const { guard, ...others } = Object.fromEntries(this.kernel.problems)
    const problems = [this.problem ?? [], ...Object.values(others)].flat()
    return [
      ...problems.map(problem => `the private network is broken: ${problem}`),
      ...(guard === undefined ? [] : [guardWarning(guard)]),
      ...peerWarnings(faults, { ...this.init.config, mtu: this.wireGuard.mtu }),
    ]
  }

  /** Resolves when the kernel has the present state. Never rejects. */
  update(): Promise<void> {
    this.queued ??= this.inTurn(async () => {
      this.queued = undefined
      if (this.isStopped) return
      this.problem = await this.reconcile().then(
        () => undefined,
        error => toFleetError(error).message,
      )
      const warnings = this.warnings()
      for (const warning of warnings) if (!this.logged.includes(warning)) this.init.log.warn(warning)
      this.logged = warnings
      this.schedule()
    })
    return this.queued
  }

  private schedule(): void {
    clearTimeout(this.timer)
    if (this.isStopped) return
    const isActive = this.topology !== undefined
    const poll = (): void => {
      const isDue = performance.now() >= this.repairAt && (isActive || this.problem !== undefined)
      if (isDue || this.peers.haveChanged()) void this.update()
      else this.timer?.refresh()
    }
    this.timer = setTimeout(poll, POLL_MS[isActive ? 'active' : 'idle']).unref()
  }

  private describe(): NetworkMember {
    const view = this.view?.() ?? NOTHING_YET
    const { blocks, attachments } = this.book
    const network = {
      key: this.key!,
      port: this.init.config.port,
      blocks: blocks.map(ipText),
      apps: announcedApps(attachments, view, this.keepsRulesUntil !== undefined),
    }
    return {
      id: this.init.self,
      name: 'this host',
      addresses: [],
      isReachable: true,
      network,
    }
  }

  private async surroundings(): Promise<Surroundings> {
    const blocks = this.peers.current().flatMap(({ network }) => network.blocks)
    const hosts = this.init.members().flatMap(({ addresses }) => ipAddressesOf(addresses).filter(isIPv4))
    return { taken: new Set([...blocks, ...hosts].map(each => blockOf(ipNumber(each)))), routes: await otherRoutes() }
  }

  /** The other hosts whose daemons answer, by their private address. A host that is down is reported elsewhere. */
  private pathsToTest(): Map<string, NetworkMember> {
    const paths = [...(this.topology?.owners ?? [])].filter(
      ([block, { id, isReachable, network }]) =>
        id !== this.init.self && isReachable && ipText(block) === network.blocks[0],
    )
    return new Map(paths.map(([block, owner]) => [ipText(hostAddressIn(block)), owner]))
  }

  private async reconcile(): Promise<void> {
    const { book, init } = this
    const others = this.peers.snapshot()
    const isWanted = book.attachments.length > 0 || others.some(({ network }) => network.apps.length > 0)
    if (!isWanted)
      return this.topology !== undefined || this.keepsRulesUntil !== undefined ? this.shutDown() : undefined
    const isRepair = performance.now() >= this.repairAt
    // A host that lacks a program need not look for it at every change of the member list.
    if (!isRepair && this.topology === undefined && this.problem !== undefined && book.attachments.length === 0)
      throw new Error(this.problem)
    if (isRepair) this.repairAt = performance.now() + REPAIR_MS
    if (isRepair || this.topology === undefined || book.attachments !== this.attached) this.routes = await otherRoutes()
    this.attached = book.attachments
    this.key ??= await openKey(keyFileIn(init.dataDir))
    await yieldIfBusy()
    const topology = await this.claimBlocks(others)
    this.topology = topology
    book.assignNames(topology.targets.keys())
    // A full disk must not take the network down.
    const saved = [this.addressFile.save(book.toStore()), isRepair && this.peerFile.save(this.peers.toStore())]
    await Promise.all(saved).catch(err => isRepair && init.log.warn({ err }, "cannot save the private network's state"))
    if (!(await this.keepsRules())) await this.apply(topology, isRepair)
    init.announce(this.record())
    if (isRepair && [...this.kernel.problems.keys()].every(part => part === 'guard'))
      void this.paths.testSome([...this.pathsToTest().keys()], this.wireGuard.mtu)
  }

  /** Makes sure that this host has a block, and none that another host has won. */
  private async claimBlocks(others: readonly NetworkMember[]): Promise<Topology> {
    const { book, init } = this
    if (book.blocks.length === 0) book.addBlock(await this.surroundings())
    const inRange = this.routes.filter(route => subnetsOverlap(route, this.range))
    const topology = topologyOf(this.describe(), others, {
      range: this.range,
      isHidden: block => inRange.some(route => subnetsOverlap(route, blockAt(block))),
      keyHolders: new Map([...(this.topology?.owners.values() ?? [])].map(({ id, network }) => [network.key, id])),
    })
    const lost = book.blocks.filter(block => topology.owners.get(block)?.id !== init.self)
    if (lost.length === 0) return topology
    const blocks = lost.map(block => subnetText(blockAt(block))).join(', ')
    init.log.warn(
      { event: 'block-lost' },
      `another host also uses ${blocks}; this host's apps restart on new addresses`,
    )
    book.giveUp(lost)
    return this.claimBlocks(others)
  }

  private async keepsRules(): Promise<boolean> {
    if (this.keepsRulesUntil === undefined) return false
    const isChecked = this.view?.().apps.every(({ health }) => health !== 'unknown') === true
    const isInformed = this.init.isStandby !== true && (isChecked || performance.now() >= this.keepsRulesUntil)
    if (isInformed || !(await hasTable())) this.keepsRulesUntil = undefined
    return this.keepsRulesUntil !== undefined
  }

  private async apply(topology: Topology, isRepair: boolean): Promise<void> {
    await yieldIfBusy()
    const { book, init } = this
    const blocksOf = new Map<NetworkMember, number[]>()
    for (const [block, owner] of topology.owners)
      if (owner.id !== init.self) blocksOf.set(owner, [...(blocksOf.get(owner) ?? []), block])
    const peers = [...blocksOf].map(([{ network, addresses }, blocks]): WireGuardPeer => {
      const endpoints = ipAddressesOf(addresses).map(host => endpointText(host, network.port))
      return { key: network.key, endpoints, blocks }
    })
    const desired = {
      range: this.range,
      port: init.config.port,
      key: this.key!,
      ownBlocks: book.blocks,
      peerBlocks: peers.flatMap(({ blocks }) => blocks),
      peers,
      attachments: book.attachments,
      lingering: book.lingering(this.routes),
      instances: (this.view?.() ?? NOTHING_YET).apps.flatMap(({ instances }) => instances),
      topology,
      names: book.names,
    }
    await this.kernel.apply(desired, isRepair)
  }

  private async shutDown(): Promise<void> {
    this.init.announce(undefined)
    await this.kernel.clear()
    this.topology = undefined
    this.keepsRulesUntil = undefined
    await this.addressFile.save(this.book.toStore())
    await this.peerFile.save([])
  }
}
