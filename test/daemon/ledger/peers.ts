import { createLedgerTable } from '../../../daemon/ledger/group-ledgers.ts'
import { createPlans } from '../../../daemon/ledger/index.ts'
import { HandoverStore } from '../../../daemon/ledger/reconfiguration/handover-store.ts'
import { serveVoter } from '../../../daemon/ledger/voter/server.ts'
import type { Network } from '../../../daemon/network/index.ts'
import {
  CERTIFICATE,
  generateKeyPair,
  millis,
  type NodeId,
  nodeIdOf,
  seededRandom,
  sign,
} from '../../../protocol/index.ts'
import { encodeState, type LedgerValue } from '../../../rollout/index.ts'
import { fleet } from '../../protocol/fleet.ts'
import { createMemoryHub } from '../../support/memory-network.ts'
import { admissionOf, quiet, soon } from '../network/support.ts'

export const now = () => millis(Date.now())
const keys = Array.from({ length: 6 }, generateKeyPair)
export const ids = keys.map(({ publicKey }) => nodeIdOf(publicKey))

/** Builds the files of a voter that has accepted `value`. `first` is the value with which the ledger's epoch began. */
export function diskWith(value: LedgerValue, first = value, round = 1) {
  const ballot = { round, node: ids[0]! }
  return new Map([['ledger/web', encodeState({ first, promised: ballot, accepted: ballot, value, plan: null })]])
}

export type Peer = Awaited<ReturnType<ReturnType<typeof ledgerPeers>['start']>>

/**
 * Runs real ledger components for up to six members of group web on an in-memory network. Member 0 is the only initial
 * voter.
 */
export function ledgerPeers(policy = {}) {
  const hub = createMemoryHub()
  const of = fleet(undefined, { groups: { '*': { genesisVoters: [ids[0]] } }, ...policy } as never)
  const up: Network[] = []
  const stops: (() => unknown)[] = []
  const plans = createPlans()
  /**
   * `announced` holds the members that claim to run fleetd 0.1. `certified` holds the members that have a fleetd 0.1
   * certificate.
   */
  const old = { announced: new Set<NodeId>(), certified: new Set<NodeId>() }
  const isUp = (node: NodeId) => up.some(({ self }) => self === node)
  const find = (id: NodeId) => {
    const body = { node: id, invite: new Uint8Array(1), ...(old.certified.has(id) ? {} : { signsOrders: true }) }
    return {
      id,
      group: 'web',
      status: isUp(id) ? 'alive' : 'failed',
      replaces: null,
      features: old.announced.has(id) ? [] : ['signed-orders'],
      certificate: sign(CERTIFICATE, of.id, now(), body as never, [of.operator]).bytes,
    }
  }

  const metered = new Set<string>()

  /** Starts member number `at` with `disk` as its files, and connects it to all running members. */
  async function start(at: number, disk = new Map<string, Uint8Array>()) {
    const key = keys[at]!
    const network = hub.createNetwork({ key, admission: admissionOf(key, 'fleet') })
    const trust = {
      authority: () => of.authority,
      demand: () => of.authority,
      sign: (kind: never, body: never) => sign(kind, of.id, now(), body, [key]),
    } as never
    const others = () => up.map(({ self }) => self).filter(node => node !== network.self)
    const readFile = async (name: string) => disk.get(name)
    const writeDurably = async (name: string, bytes: Uint8Array) => void disk.set(name, bytes)
    const handovers = new HandoverStore({ readFile, writeDurably, async forbidDowngrade() {} }, trust)
    const context = {
      network,
      trust,
      plans,
      handovers,
      now,
      latest: now,
      random: seededRandom(at),
      log: quiet,
      members: {
        isGroup: group => group !== 'made-up',
        addresses: () => [],
        neighbours: others,
        pollFilter: () => peers => peers,
        dependsOnSelf: node => metered.has(node),
        alive: others,
        isAlive: isUp,
        isDown: node => !isUp(node),
        isMember: node => ids.includes(node),
        isOldRelease: node => old.announced.has(node),
        takeDeltas: () => old.announced.size === 0,
      },
      dataDir: {
        readFile,
        writeDurably,
        peers: { load: async () => [] },
        ledger: {
          load: group => readFile(`ledger/${group}`),
          save: (group, bytes) => writeDurably(`ledger/${group}`, bytes),
          groups: async () => (disk.has('ledger/web') ? ['web'] : []),
        },
      },
      directory: { find, all: () => ids.map(find) },
      validator: { checkStart: () => undefined, auditForged: () => undefined },
      fleetClock: { now: () => now(), offset: () => 0, settle: async () => undefined },
    } as never
    const groups = createLedgerTable(context, () => undefined)
    serveVoter(context, groups)
    const ignore = () => undefined
    await network.start({
      linkUp: ignore,
      linkDown: ignore,
      frame: ignore,
      heard: ignore,
      discovered: ignore,
      gossip: (topic, message, from) =>
        topic === 'deltas' ? groups.hear(message.subarray(1), from) : groups.gossip(message),
    })
    for (const other of up) await network.connect(other.self, other.addresses(), soon())
    up.push(network)
    await groups.restore()
    async function stop() {
      if (up.includes(network)) up.splice(up.indexOf(network), 1)
      groups.stop()
      await network.stop()
    }
    stops.push(stop)
    const { quorum, news, view } = groups.of('web')
    return { id: network.self, key, trust, network, groups, handovers, quorum, news, view, disk, stop }
  }
  return { start, up, old, metered, plans, fleet: of, stop: () => Promise.all(stops.map(stop => stop())) }
}
