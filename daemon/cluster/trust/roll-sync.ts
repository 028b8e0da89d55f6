import type { Logger } from 'pino'
import * as z from 'zod'
import {
  check,
  decode,
  encode,
  FleetError,
  LIMITS,
  type NodeId,
  type Random,
  toFleetError,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { BUCKETS, type Roll, rollSchema } from './roll.ts'

/** The RPC service. A request has the caller's checksums, and the reply the ids in the buckets that differ. */
const SERVICE = 'roll'
const summarySchema = z.array(z.number().int().min(0)).length(BUCKETS)
/** Keeps a reply within LIMITS.rpcMessage. */
const IDS_PER_REPLY = 16_000
const MAX_REQUESTS_PER_PEER = 16
const PEERS_PER_ROUND = 2
/** Minimum interval between rounds. An idle fleet has none. */
const ROUND_PAUSE_MS = 5_000
const REQUEST_TIMEOUT_MS = 30_000

export interface RollSyncInit {
  readonly roll: Roll
  readonly network: Pick<Network, 'serve' | 'request' | 'links'>
  readonly random: Random
  readonly log: Logger
}

/**
 * Copies the roll from neighbours, so that it outlives every member that wrote it. Returns the function that requests
 * a round. Registers an RPC service, so call it before the network starts.
 */
export function createRollSync({ roll, network, random, log }: RollSyncInit): () => void {
  /** The neighbours that have been asked since every one of them last was. */
  let asked = new Set<NodeId>()
  let isWanted = false
  let isBusy = false

  network.serve(SERVICE, (_from, body) => {
    const summary = check(summarySchema, decode(body, LIMITS.rpcMessage))
    if (!summary.success) throw new FleetError('corrupt', 'malformed request for the list of past members')
    // Shuffled, so that buckets in which only the caller has more ids do not fill every reply.
    return encode(random.shuffle(roll.differing(summary.data)).flat().slice(0, IDS_PER_REPLY))
  })

  const pull = async (peer: NodeId): Promise<void> => {
    for (let requests = 0; requests < MAX_REQUESTS_PER_PEER; requests++) {
      const signal = timeLimit(REQUEST_TIMEOUT_MS)
      const reply = await network.request(peer, SERVICE, encode(roll.summary()), { signal })
      const nodes = check(rollSchema, decode(reply, LIMITS.rpcMessage))
      if (!nodes.success) throw new FleetError('corrupt', 'malformed list of past members')
      if (roll.merge(nodes.data as NodeId[]) === 0 || nodes.data.length < IDS_PER_REPLY) return
    }
  }

  const round = async (): Promise<void> => {
    isBusy = isWanted
    if (!isWanted) return
    isWanted = false
    const links = network.links()
    const rest = links.filter(peer => !asked.has(peer))
    asked = new Set(rest.length === 0 ? [] : links.filter(peer => asked.has(peer)))
    let answers = 0
    for (const peer of random.shuffle(rest.length === 0 ? [...links] : rest)) {
      asked.add(peer)
      try {
        await pull(peer)
        if (++answers === PEERS_PER_ROUND) break
      } catch (error) {
        // fleetd 0.1 has no roll.
        log.debug({ peer }, `failed to fetch the list of past members: ${toFleetError(error).message}`)
      }
    }
    setTimeout(round, ROUND_PAUSE_MS).unref()
  }

  return () => {
    isWanted = true
    if (!isBusy) void round()
  }
}
