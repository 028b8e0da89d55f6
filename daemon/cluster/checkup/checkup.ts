import { readFile } from 'node:fs/promises'
import { userInfo } from 'node:os'
import type { MemberSnapshot } from '../../../membership/index.ts'
import {
  type CheckupResult as CheckupReport,
  type CheckupResult,
  isReachable,
  type Millis,
  type PeerCheck,
  type Random,
  toFleetError,
} from '../../../protocol/index.ts'
import { canCloseDescriptors } from '../../base/spawn.ts'
import { timeLimit, untilAborted } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { CHECKUP, clockOf, MIN_REQUEST_INTERVAL_MS, serveCheckup, TCP_PROBE_TIMEOUT_MS } from './peer.ts'

/** The maximum number of live members, and of failed or overdue members, that one checkup contacts. */
const MAX_LIVE_PEERS = 24
const MAX_FAILED_PEERS = 8
/** The timeout for a checkup request. It must exceed the time that the peer takes to probe this host. */
const REQUEST_TIMEOUT_MS = 2 * TCP_PROBE_TIMEOUT_MS
/**
 * How long the peers' answers are cached. A peer refuses requests less than MIN_REQUEST_INTERVAL_MS apart, and the
 * refusal would look like a failure. The extra 250 ms allows for varying latency.
 */
const CACHE_MS = MIN_REQUEST_INTERVAL_MS + 250

type Peer = Pick<MemberSnapshot, 'id' | 'name' | 'status' | 'addresses'>

export interface CheckupRunner {
  /**
   * Runs the checkup, which takes a few seconds if a peer does not answer. Rejects only on abort or if disk usage
   * cannot be read.
   */
  run(signal: AbortSignal): Promise<CheckupReport>
}

export interface CheckupInit {
  readonly network: Pick<Network, 'self' | 'links' | 'tcpProbe' | 'request' | 'serve'>
  readonly members: () => readonly Peer[]
  readonly disk: () => Promise<CheckupReport['disk']>
  readonly healthScore: () => number
  readonly damagedChunks: () => number
  readonly damagedFiles?: () => Promise<CheckupReport['damagedFiles']>
  readonly twin: () => CheckupReport['twin']
  readonly refusal?: () => CheckupReport['refusal']
  readonly now: () => Millis
  readonly wall: () => number
  /** The trusted clock, which decides whether a plan has expired. */
  readonly trusted?: () => Millis
  readonly random: Random
}

/**
 * Creates the runner of `fleetctl doctor` checks. It registers an RPC service, so call it before the network starts.
 */
export function createCheckup(init: CheckupInit): CheckupRunner {
  const { network, members, now, random } = init
  const wall = (): Millis => Math.floor(init.wall()) as Millis
  serveCheckup({ network, addressesOf: node => members().find(({ id }) => id === node)?.addresses ?? [], now, wall })

  let answeredAt = Number.NEGATIVE_INFINITY
  const ask = async (peer: Peer): Promise<Pick<PeerCheck, 'silence' | 'clock' | 'back'>> => {
    const asked = wall()
    try {
      const answer = await CHECKUP.call(network, peer.id, undefined, timeLimit(REQUEST_TIMEOUT_MS), peer.addresses)
      answeredAt = now()
      return { silence: null, clock: clockOf(asked, wall(), answer), back: answer[2] }
    } catch (error) {
      return { silence: toFleetError(error).message, clock: null, back: null }
    }
  }
  const checkPeer = async (peer: Peer): Promise<PeerCheck> => {
    const { id, name, status, addresses } = peer
    const [port, answer] = await Promise.all([network.tcpProbe(addresses, TCP_PROBE_TIMEOUT_MS), ask(peer)])
    return { node: id, name, status, addresses, port, ...answer }
  }

  const checkPeers = async (): Promise<PeerCheck[]> => {
    // Wait out the peers' rate limit. Measure from the last reply, which is the latest time at which a peer can have
    // received the previous request.
    const waitMs = Math.min(CACHE_MS, answeredAt + CACHE_MS - now())
    if (waitMs > 0) await new Promise(resolve => setTimeout(resolve, waitMs))
    const others = random.shuffle(members().filter(({ id, status }) => id !== network.self && status !== 'left'))
    const there = others.filter(isReachable)
    const gone = others.filter(({ status }) => status === 'failed' || status === 'overdue')
    const sample = [...there.slice(0, MAX_LIVE_PEERS), ...gone.slice(0, MAX_FAILED_PEERS)]
    return (await Promise.all(sample.map(checkPeer))).sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  let last: { readonly at: Millis; readonly peers: Promise<PeerCheck[]> } | undefined
  const examine = async (): Promise<CheckupReport> => {
    if (last === undefined || now() - last.at >= CACHE_MS) last = { at: now(), peers: checkPeers() }
    const [disk, peers] = await Promise.all([init.disk(), last.peers])
    const refusal = init.refusal?.()
    return {
      at: now(),
      wall: wall(),
      ...(init.trusted === undefined ? {} : { trusted: init.trusted() }),
      disk,
      healthScore: init.healthScore(),
      damagedChunks: init.damagedChunks(),
      damagedFiles: (await init.damagedFiles?.()) ?? [],
      links: network.links().length,
      twin: init.twin(),
      ...(refusal === undefined ? {} : { refusal }),
      user: ownUser(),
      protections: await hostProtections(),
      peers,
    }
  }

  return {
    async run(signal) {
      signal.throwIfAborted()
      // An abort does not cancel the checks, which other callers may share.
      return untilAborted(examine(), signal)
    },
  }
}

function ownUser(): NonNullable<CheckupReport['user']> {
  const uid = process.geteuid!()
  try {
    return { uid, name: userInfo().username }
  } catch {
    // Containers often run with a uid that has no passwd entry.
    return { uid, name: `uid ${uid}` }
  }
}

const NOBODY = { uid: 65_534, gid: 65_534 }

/**
 * Checks the host features that stop apps from accessing a root daemon's files. Returns undefined if the daemon does
 * not run as root.
 */
async function hostProtections(): Promise<CheckupResult['protections']> {
  if (process.geteuid!() !== 0) return undefined
  // Assume that the sysctl is on if a container hides it, because distributions enable it by default.
  const hardLinks = await readFile('/proc/sys/fs/protected_hardlinks', 'latin1').catch(() => '1')
  return { descriptors: await canCloseDescriptors(NOBODY), hardLinks: hardLinks.trim() !== '0' }
}
