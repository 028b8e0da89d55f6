import {
  createMembership,
  createNodeIndex,
  decodeFrame,
  decodeGossip,
  encodeFrame,
  type Frame,
  lan,
  type Membership,
  type MembershipEffect,
  type MembershipInit,
  type MembershipInput,
} from '../../../membership/index.ts'
import {
  type Address,
  DISMISSAL,
  millis,
  type NodeId,
  nodeIdOf,
  type PublicKey,
  RECORD,
  seededRandom,
  sha256,
} from '../../../protocol/index.ts'
import { createWheel } from '../wheel.ts'
import { createAgreement } from './agreement.ts'
import { createFloods } from './flood.ts'
import { HostSet } from './host-set.ts'
import { createLinks } from './links.ts'
import { createStatements } from './statements.ts'
import type { Host, Process, World, WorldOptions } from './types.ts'
import { watch } from './watch.ts'
import { createWeather } from './weather.ts'

/** The virtual start time, low enough for V8 to store times as small integers without heap allocation. */
const START = 1_000_000_000

export function createWorld(options: WorldOptions): World {
  const random = seededRandom(options.seed)
  const profile = options.profile ?? lan()
  const violations: string[] = []
  const sent = { frames: 0, bytes: 0, statements: 0, gossip: 0, gossipBytes: 0 }
  const queue = createWheel(START)
  const nodeIndex = createNodeIndex({ shared: true })
  let now = START

  const hosts: Host[] = Array.from({ length: options.nodes }, (_, index) => ({
    index,
    id: interned(nodeIdOf(sha256(Buffer.from(`node ${options.seed} ${index}`)) as string as PublicKey)),
    address: `/ip4/10.0.0.${index}/tcp/7946` as Address,
    class: index >= options.nodes - (options.intermittent ?? 0) ? ('intermittent' as const) : ('cloud' as const),
    disk: { epoch: 0, peers: [] },
    process: undefined,
    powered: true,
    revoked: false,
    left: false,
    pruned: false,
    said: undefined,
    tags: {},
    disturbedAt: START,
    deaf: false,
    loss: { in: 0, out: 0 },
  }))
  const byId = new Map(hosts.map(host => [host.id, host]))
  const byAddress = new Map(hosts.map(host => [host.address, host]))

  const later = (delay: number, run: () => void): void => queue.add(now + delay, run)
  const weather = createWeather(hosts.length, random, options.loss ?? 0)
  const disturb = (...which: Host[]): void => {
    for (const host of which) host.disturbedAt = now
  }

  const tell = (process: Process, input: MembershipInput): void => {
    if (process.host.process !== process) return
    if (now < process.pausedUntil) process.held.push(input)
    else step(process, input)
  }
  const statements = createStatements(options, byId)
  const { signer } = statements
  const links = createLinks({ random, weather, fault: options.fault, byAddress, now: () => now, later, tell })
  const floods = createFloods({
    hosts,
    grain: options.gossipGrain ?? 1,
    weather,
    statements,
    sent,
    now: () => now,
    later: queue.add,
    delay: links.delay,
    tell,
  })

  /**
   * Returns the frame that the receiver would get. In `coded` mode, throws if the daemon's decoder rejects the frame.
   */
  const carried = (frame: Frame): Frame => {
    if (options.frames === 'handed') return frame
    const bytes = encodeFrame(frame)
    sent.bytes += bytes.byteLength
    return options.frames === 'counted' ? frame : decodeFrame(bytes)
  }

  // ---- processes ----

  const step = (process: Process, input: MembershipInput): void => {
    for (const effect of process.machine.step(millis(now), input)) perform(process, effect)
  }
  const perform = (process: Process, effect: MembershipEffect): void => {
    const { host } = process
    switch (effect.type) {
      case 'wakeAt': {
        process.wake += 1
        const { wake } = process
        queue.add(effect.at, () => {
          if (process.wake === wake) tell(process, { type: 'wake', late: now - effect.at })
        })
        return
      }
      case 'send':
        sent.frames += 1
        return links.deliver(process, effect.peer, { type: 'frame', peer: host.id, frame: carried(effect.frame) })
      case 'heartbeat':
        sent.frames += 1
        return links.deliver(process, effect.peer, { type: 'heard', peer: host.id })
      case 'publish':
        if (options.healthReport === 'synced' && host.class !== 'intermittent' && isHealthReport(effect.message)) return
        return floods.begin(process, effect.message)
      case 'connect':
        return links.dial(process, effect)
      case 'tcpProbe':
        return links.tcpProbe(process, effect)
      case 'release':
      case 'disconnect':
        return links.disconnect(process, effect.peer)
      case 'peers':
        host.disk.peers = effect.peers
        return
      case 'event':
        return watchEvent(process, byId.get(effect.member.id)!, effect.event)
      case 'duplicateIdentity':
        // The simulator never clones a key, so any report of a duplicate identity is false.
        violations.push(`${host.index} took what it had said itself for a twin's`)
        return
      case 'document':
        return
      default:
        return effect satisfies never
    }
  }
  const boot = (host: Host, like?: Membership): Process => {
    const init: MembershipInit = {
      self: host.id,
      profile,
      random: seededRandom(random.int(0x3fff_ffff)),
      epoch: host.disk.epoch,
      record: {
        name: `n${host.index}`,
        addresses: [host.address],
        class: host.class,
        zone: 'z',
        group: 'g',
        tags: host.tags,
        version: '1',
        certificate: new Uint8Array(),
      },
      now: millis(now),
      sign: signer(host, () => now),
      open(kind, bytes) {
        const heard = statements.read(kind, bytes)
        return statements.believes(host, heard) ? heard : undefined
      },
      peers: host.disk.peers,
      nodeIndex,
    }
    return {
      host,
      machine: createMembership(init, like),
      links: new Map(),
      peers: [],
      failed: new HostSet(hosts.length),
      wake: 0,
      pausedUntil: 0,
      held: [],
      dropped: new Set(),
    }
  }
  const start = (host: Host): void => {
    disturb(host)
    host.powered = true
    host.left = false
    host.pruned = false
    if (options.fault !== 'epoch-not-persisted') host.disk.epoch += 1
    const process = boot(host)
    host.process = process
    floods.forget(host)
    step(process, { type: 'wake', late: 0 })
    if (options.fault !== 'ignores-revocations')
      for (const other of hosts) if (other.revoked) step(process, { type: 'revoked', node: other.id })
    // Join through a running host, since a node without saved peers has no other contact.
    const first =
      hosts.find(other => other !== host && !other.revoked && other.process !== undefined) ??
      hosts.find(other => !other.revoked)
    if (first !== undefined && first !== host && host.disk.peers.length === 0)
      step(process, { type: 'join', peer: undefined, addresses: [first.address] })
  }
  /**
   * Starts a converged fleet without discovery: one node learns all members, and the others copy its member list and
   * connect to their neighbours.
   */
  const startTogether = (together: readonly Host[] = hosts): void => {
    for (const host of together) host.disk.epoch += 1
    const first = boot(together[0]!).machine
    for (const host of together) {
      const statement = boot(host).machine.record(host.id)!
      if (host !== together[0]) first.step(millis(now), { type: 'gossip', heard: { kind: 'record', statement } })
    }
    // Boot with only two saved peers to avoid quadratic lookups, then save the full list for later restarts.
    const known = together.map(host => [host.id, [host.address]] as const)
    for (const host of together) {
      host.disk.peers = known.slice(0, 2)
      host.process = boot(host, first)
      host.disk.peers = known
    }
    for (const { process } of together)
      for (const peer of process!.machine.neighbours()) {
        const other = byId.get(peer)!
        if (other.index > process!.host.index) links.open(process!, other.process!)
      }
    // Wake the nodes that have no connections, so that they dial their peers.
    for (const { process } of together) if (process!.links.size === 0) step(process!, { type: 'wake', late: 0 })
  }
  const stop = (host: Host): void => {
    disturb(host)
    const { process } = host
    host.process = undefined
    if (process !== undefined) links.abandon(process)
  }

  const watchEvent = watch({
    hosts,
    profile,
    weather,
    violations,
    start: START,
    now: () => now,
    later,
    onEvent: options.onEvent,
  })
  const agreement = createAgreement(hosts, weather.loss)

  const world: World = {
    hosts,
    violations,
    sent,
    get now() {
      return now
    },
    later,
    run(milliseconds) {
      const end = now + milliseconds
      for (let next = queue.next(end); next !== undefined; next = queue.next(end)) {
        now = Math.max(now, next.at)
        next.run()
      }
      now = end
    },
    until(what, holds, within) {
      const begun = now
      while (!holds()) {
        if (now - begun > within)
          throw new Error(`seed ${options.seed}: not ${what} after ${within} ms: ${world.disagreements(5).join('; ')}`)
        world.run(50)
      }
      return now - begun
    },
    start,
    startTogether,
    crash: stop,
    powerOff(host) {
      host.powered = false
      stop(host)
    },
    pause(host, milliseconds) {
      disturb(host)
      const { process } = host
      if (process === undefined) return
      process.pausedUntil = Math.max(process.pausedUntil, now + milliseconds)
      queue.add(process.pausedUntil, () => {
        if (host.process !== process || now < process.pausedUntil) return
        disturb(host)
        const { held } = process
        process.held = []
        for (const input of held) step(process, input)
      })
    },
    leave(host) {
      const { process } = host
      if (process === undefined) return
      step(process, { type: 'leave' })
      host.left = true
      later(500, () => host.process === process && stop(host))
    },
    dismiss(by, host, prune) {
      if (by.process !== undefined) tell(by.process, { type: 'dismiss', node: host.id, prune })
      if (!host.pruned || options.fault !== 'believes-forgeries') return
      const { said: last } = host
      const forged = signer(host, () => now)(RECORD, { ...last!, seq: last!.seq + 1 })
      later(5_000, () => {
        for (const other of world.running())
          tell(other.process!, { type: 'gossip', heard: { kind: 'record', statement: forged } })
      })
    },
    slander(by, host) {
      const { epoch, seq, presence } = host.said!
      const statement = signer(by, () => now)(DISMISSAL, { subject: host.id, epoch, seq, presence, prune: true })
      for (const { process } of hosts)
        if (process !== undefined) tell(process, { type: 'gossip', heard: { kind: 'dismissal', statement } })
    },
    move(host) {
      byAddress.delete(host.address)
      host.address = `/ip4/10.1.${host.index}.${random.int(250)}/tcp/${1024 + random.int(60_000)}` as Address
      byAddress.set(host.address, host)
      disturb(host)
      if (host.process !== undefined) step(host.process, { type: 'record', change: { addresses: [host.address] } })
    },
    revoke(host) {
      host.revoked = true
      if (options.fault === 'ignores-revocations') return
      for (const other of hosts)
        if (other.process !== undefined && other !== host) tell(other.process, { type: 'revoked', node: host.id })
    },
    retag(host) {
      host.tags = { turn: String(random.int(1_000_000)) }
      if (host.process !== undefined) tell(host.process, { type: 'record', change: { tags: host.tags } })
    },
    cut(from, to) {
      weather.cut(from, to)
      links.strain(from)
    },
    partition(sides) {
      weather.part(sides)
      for (const host of hosts) links.strain(host)
    },
    heal() {
      disturb(...weather.clear())
    },
    deafen(host, deaf) {
      disturb(host)
      host.deaf = deaf
      links.strain(host)
    },
    lose(share) {
      disturb(...hosts)
      weather.lose(share)
    },
    ...agreement,
  }
  return world
}

/** Interns an ID by using it as a property name, so that V8 compares it by address instead of by character. */
const interned = (id: NodeId): NodeId => Object.keys({ [id]: 0 })[0] as NodeId
const isHealthReport = (message: Uint8Array): boolean => decodeGossip(message)[0] === 'vitals'

/** Starts all hosts 20 ms apart. Returns the time from the last start until their views agree. */
export function assemble(world: World): number {
  for (const host of world.hosts) {
    world.start(host)
    world.run(20)
  }
  return world.until('assembled', world.agreed, 300_000)
}
