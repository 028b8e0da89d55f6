// The daemon's only peer in `bench scale`. It speaks the real protocols over loopback on behalf of all mock hosts.
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { pino } from 'pino'
import { encodeEvents } from '../../daemon/network/gossip/events-topic.ts'
import { createLibp2pNetwork, type Network } from '../../daemon/network/index.ts'
import {
  decodeFrame,
  decodeGossip,
  encodeFrame,
  encodeGossip,
  type Frame,
  isEventFrame,
} from '../../membership/index.ts'
import { createNodeIndex } from '../../membership/state/node-index.ts'
import { createTable, type MembershipTable } from '../../membership/state/table.ts'
import { answerDigests, answerParts, itemFrames, offersFor } from '../../membership/sync/anti-entropy.ts'
import { type Address, type FleetId, type LayerState, type NodeId, open, SUSPICION } from '../../protocol/index.ts'
import type { MockHost, Release } from './hosts.ts'

const REDIAL_MS = 250
const COORDINATE = { vector: Array.from({ length: 8 }, () => 0), height: 0.000_1, error: 0.2, adjustment: 0 }

export interface MockPeer {
  readonly network: Network
  /** Gossips a host's new record. */
  announce(host: MockHost): void
  /** Gossips a host's new health report. */
  report(host: MockHost, release: Release, state: LayerState): void
  publishAuditHead(host: MockHost): void
  stop(): Promise<void>
}

export interface MockPeerInit {
  readonly fleet: FleetId
  /** The mock hosts. The peer uses the first host's key as its own identity. */
  readonly hosts: readonly MockHost[]
  readonly running: Release
  readonly daemon: Address
}

export async function startMockPeer({ fleet, hosts, running, daemon }: MockPeerInit): Promise<MockPeer> {
  const self = hosts[0]!
  const byNode = new Map(hosts.map(host => [host.node, host]))
  const sink = await startSink()
  const table = createTable(createNodeIndex())
  const network = createLibp2pNetwork({
    key: self.key,
    listen: ['127.0.0.1:0'],
    advertise: [],
    interfaces: [],
    mdns: false,
    lanOnly: true,
    relay: false,
    admission: { credentials: () => ({ fleet, certificate: self.certificate }), judge: () => ({ admitted: true }) },
    log: pino({ level: 'silent' }),
  })
  const addressOf = (host: MockHost): Address => (host === self ? network.addresses()[0]! : sink.address)
  const send = (peer: NodeId, frame: Frame): void => void network.send(peer, encodeFrame(frame))

  /**
   * Refutes suspicions of live mock hosts. Mock hosts answer no probes, so the daemon would otherwise mark them as
   * failed.
   */
  function refute(message: Uint8Array): void {
    const [kind, bytes] = decodeGossip(message)
    const host = kind === 'suspicion' ? byNode.get(open(SUSPICION, fleet, bytes).body.subject) : undefined
    if (host !== undefined && !host.hasFailed) announce(host)
  }

  function announce(host: MockHost): void {
    const record = host.record(addressOf(host))
    table.mergeRecord(record)
    network.publish('members', encodeGossip('record', record.bytes))
  }

  await network.start({
    linkUp: peer => send(peer, { type: 'digest', digests: table.digests() }),
    frame(peer, bytes) {
      if (!isEventFrame(bytes)) for (const answer of answersTo(decodeFrame(bytes), table)) send(peer, answer)
    },
    gossip(topic, message) {
      if (topic === 'members') refute(message)
      return 'accept'
    },
    linkDown() {},
    heard() {},
    discovered() {},
  })
  for (const host of hosts) {
    const record = host.record(addressOf(host))
    table.mergeRecord(record)
    table.mergeHealthReport(host.healthReport(running, 'running'))
    if (host.hasFailed) table.mergeSuspicion(self.suspicionOf(record), self.node)
  }
  const stopping = new AbortController()
  const redial = setInterval(() => {
    if (network.links().length === 0) network.connect(undefined, [daemon], stopping.signal).catch(() => {})
  }, REDIAL_MS)

  return {
    network,
    announce,
    report(host, release, state) {
      const report = host.healthReport(release, state)
      table.mergeHealthReport(report)
      network.publish('members', encodeGossip('vitals', report.bytes))
    },
    publishAuditHead: host => network.publish('events', encodeEvents('audit', host.auditHead().bytes)),
    async stop() {
      clearInterval(redial)
      stopping.abort()
      sink.close()
      await network.stop()
    },
  }
}

function answersTo(frame: Frame, table: MembershipTable): readonly Frame[] {
  switch (frame.type) {
    case 'probe':
      return [{ type: 'ack', serial: frame.serial, coordinate: COORDINATE }]
    case 'relay':
      return [{ type: 'relayed', serial: frame.serial, alive: true }]
    case 'digest':
      return answerDigests(table, frame.digests)
    case 'parts':
      return answerParts(table, frame)
    case 'keys':
      return offersFor(table, frame)
    case 'want':
      return withWholeMembers(itemFrames(table, frame))
    default:
      return []
  }
}

/**
 * Regroups items so that each member's statements share a frame. If a suspicion arrived in a later frame than the
 * member's record, the daemon would take minutes to mark the member as failed.
 */
function withWholeMembers(frames: readonly Frame[]): Frame[] {
  const lists = frames.map(frame => (frame.type === 'items' ? [...frame.items] : []))
  for (const [at, items] of lists.entries())
    while (at > 0 && items.length > 0 && items[0]![0] !== 'record') lists[at - 1]!.push(items.shift()!)
  return lists.map((items, at) => ({ type: 'items', items, last: at === lists.length - 1 }))
}

/**
 * Starts a server that accepts connections and never answers. Every mock host except the peer advertises this server's
 * address.
 */
async function startSink(): Promise<{ readonly address: Address; close(): void }> {
  const sockets = new Set<Socket>()
  const server = createServer(socket => {
    sockets.add(socket.resume())
    socket.on('error', () => {}).on('close', () => sockets.delete(socket))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    address: `/ip4/127.0.0.1/tcp/${(server.address() as AddressInfo).port}` as Address,
    close() {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}
