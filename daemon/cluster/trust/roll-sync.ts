import type { Logger } from 'pino'
import * as z from 'zod'
import type { NodeId, Random } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import { AntiEntropy } from '../anti-entropy.ts'
import { BUCKETS, type Roll, rollSchema } from './roll.ts'

const summarySchema: z.ZodType<readonly number[]> = z.array(z.number().int().min(0)).length(BUCKETS)
/** The RPC service that syncs past members. It takes bucket checksums, and returns the ids in buckets that differ. */
const ROLL = defineRpc('roll', { request: message(summarySchema), response: message(rollSchema) })
/** The maximum number of node ids in a reply, chosen so that the reply fits within LIMITS.rpcMessage. */
const IDS_PER_REPLY = 16_000
const MAX_REQUESTS_PER_PEER = 16
/**
 * The settings for sync rounds, which run only on request. A round tries peers until two syncs have succeeded. A sync
 * with a fleetd 0.1 peer always fails, so it does not count.
 */
const ROUNDS = { maxAnswers: 2, pauseMs: 5_000 }
const REQUEST_TIMEOUT_MS = 30_000

export interface RollSyncInit {
  readonly roll: Roll
  readonly network: Pick<Network, 'serve' | 'request' | 'links'>
  readonly random: Random
  readonly log: Logger
}

/**
 * Syncs the list of past members (the roll) from neighbours, so that the list survives member turnover. Returns a
 * function that requests a sync. `createRollSync` registers an RPC service, so it must run before the network starts.
 */
export function createRollSync({ roll, network, random, log }: RollSyncInit): () => void {
  /** The neighbours already asked for their list of past members. Cleared once every neighbour has been asked. */
  let asked = new Set<NodeId>()

  // Shuffle the buckets, or a truncated reply could always consist of ids that the caller already has.
  ROLL.serve(network, summary => random.shuffle(roll.differing(summary)).flat().slice(0, IDS_PER_REPLY))

  const exchange = async (peer: NodeId): Promise<void> => {
    for (let requests = 0; requests < MAX_REQUESTS_PER_PEER; requests++) {
      const nodes = await ROLL.call(network, peer, roll.summary(), timeLimit(REQUEST_TIMEOUT_MS))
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
