import type { Logger } from 'pino'
import * as z from 'zod'
import { encode, type NodeId, type Random } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { AntiEntropy } from '../anti-entropy.ts'
import { messageParser } from '../incoming.ts'
import { BUCKETS, type Roll, rollSchema } from './roll.ts'

/** The RPC service. A request has the caller's checksums, and the reply the ids in the buckets that differ. */
const SERVICE = 'roll'
const parse = messageParser('message about past members')
const summarySchema = z.array(z.number().int().min(0)).length(BUCKETS)
/** Keeps a reply within LIMITS.rpcMessage. */
const IDS_PER_REPLY = 16_000
const MAX_REQUESTS_PER_PEER = 16
/** An idle fleet has no rounds. Only answers count, because fleetd 0.1 has no roll. */
const ROUNDS = { maxAnswers: 2, pauseMs: 5_000 }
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

  network.serve(SERVICE, (_from, body) => {
    const summary = parse(summarySchema, body)
    // Shuffled, so that buckets in which only the caller has more ids do not fill every reply.
    return encode(random.shuffle(roll.differing(summary)).flat().slice(0, IDS_PER_REPLY))
  })

  const exchange = async (peer: NodeId): Promise<void> => {
    for (let requests = 0; requests < MAX_REQUESTS_PER_PEER; requests++) {
      const signal = timeLimit(REQUEST_TIMEOUT_MS)
      const reply = await network.request(peer, SERVICE, encode(roll.summary()), { signal })
      const nodes = parse(rollSchema, reply)
      if (roll.merge(nodes as NodeId[]) === 0 || nodes.length < IDS_PER_REPLY) return
    }
  }

  function* choose(): Iterable<NodeId> {
    const links = network.links()
    const rest = links.filter(peer => !asked.has(peer))
    asked = new Set(rest.length === 0 ? [] : links.filter(peer => asked.has(peer)))
    for (const peer of random.shuffle(rest.length === 0 ? [...links] : rest)) {
      asked.add(peer)
      yield peer
    }
  }

  const rounds = new AntiEntropy({ name: 'the list of past members', choose, exchange, ...ROUNDS }, log).start()
  return () => rounds.request()
}
