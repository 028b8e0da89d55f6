import type { Logger } from 'pino'
import {
  type Authority,
  assertMayPush,
  type Digest,
  FleetError,
  LIMITS,
  type Millis,
  millis,
  type NodeId,
  openPush,
  PUSH,
  type Push,
  type Random,
  type Statement,
  sha256,
  toFleetError,
} from '../../../protocol/index.ts'
import { createTagRegister } from '../../../rollout/index.ts'
import type { Database } from '../../base/state/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { AntiEntropy } from '../../cluster/anti-entropy.ts'
import { createAuthorRateLimiter, verdictOf } from '../../cluster/incoming.ts'
import type { Trust } from '../../cluster/trust/index.ts'
import { encodeEvents } from '../../network/gossip/events-topic.ts'
import type { GossipVerdict, Network } from '../../network/index.ts'
import type { RequestOf } from '../../network/rpc/define.ts'
import { idList, MAX_STATEMENTS, PUSHES, statementList } from './wire.ts'

/** The number of replicas of each pushed image, not counting the copy on the node that received the push. */
export const PUSH_REPLICAS = 3
/** Interval of anti-entropy with a random neighbour, which catches pushes that gossip missed. */
const SYNC_INTERVAL_MS = 30_000
const REQUEST_TIMEOUT_MS = 10_000
/**
 * The per-node rate limit on gossiped pushes, so that one node cannot keep the whole fleet writing to disk. The burst
 * allows for multi-platform images: ten platforms take twelve pushes.
 */
const GOSSIP_RATE = { perSecond: 4, burst: 256, authors: 1_024 }
const PREFIX = 'push/'
const END_OF_TIME = millis(Number.MAX_SAFE_INTEGER)
/**
 * How far ahead of the local clock an imported push may be dated. The limit is generous because an offline host's clock
 * can be far behind. Without any limit, a push dated in the far future could never be superseded.
 */
const IMPORT_CLOCK_SKEW_MS = 366 * 86_400_000

/** A push that is not a deletion. */
export type LivePush = Statement<Push & { pushed: NonNullable<Push['pushed']> }>

/** The registry pushes that this node knows, stored on disk and synchronised with its peers. */
export interface Pushes {
  /**
   * Signs, stores and gossips a push, or a deletion if `pushed` is null. Throws `unauthorized` if the policy does not
   * let this node accept pushes.
   */
  publish(push: Pick<Push, 'repository' | 'reference' | 'pushed'>): Promise<void>
  /** The record of the newest registry push to a tag or digest. Undefined if the reference is unknown or deleted. */
  resolve(repository: string, reference: string): LivePush | undefined
  /** The newest push of each tag and digest in a repository, except deleted ones. */
  of(repository: string): readonly LivePush[]
  /** The newest push of every tag and digest in all repositories, except deleted ones. */
  live(): readonly LivePush[]
  /** The current registry pushes that point to this image, excluding deleted tags and digests. */
  naming(image: Digest): readonly LivePush[]
  gossip(statement: Uint8Array): GossipVerdict
  /** Imports a push from a bundle, tolerating a slow local clock. Throws `unauthorized`, `refused` or `corrupt`. */
  importPush(statement: Uint8Array): Promise<void>
  linkUp(peer: NodeId): void
  stop(): Promise<void>
}

export interface PushesInit {
  /** Returns those of the neighbours that a periodic sync may ask now. */
  polled(peers: readonly NodeId[]): readonly NodeId[]
  readonly network: Network
  readonly trust: Pick<Trust, 'authority' | 'demand' | 'sign' | 'credentials'>
  readonly db: Pick<Database, 'put' | 'del' | 'list'>
  readonly now: () => Millis
  /** The time against which the timestamps of other nodes' registry pushes are checked. See `TrustedClock`. */
  readonly latest: () => Millis
  readonly random: Random
  readonly log: Logger
  /** Called when the newest push record of any tag or digest changes. */
  readonly onChange: () => void
}

export async function createPushes(init: PushesInit): Promise<Pushes> {
  const { network, trust, db, now, latest, log } = init
  const register = createTagRegister({ pushes: LIMITS.pushes, ofNode: LIMITS.pushesOfNode })
  const withinRateLimit = createAuthorRateLimiter(GOSSIP_RATE)
  const writing = new Set<Promise<void>>()
  let summary: { readonly of: Authority | undefined; readonly digest: Digest } | undefined

  /** Whether the node that signed this registry push may still push and is not revoked. If not, the push is ignored. */
  const isAllowed = ({ body }: Statement<Push>): boolean => {
    const authority = trust.authority()
    if (authority === undefined || authority.revoked.has(body.node)) return false
    try {
      assertMayPush(authority, body.node)
      return true
    } catch {
      return false
    }
  }
  const counts = (push: Statement<Push> | undefined): push is LivePush =>
    push !== undefined && push.body.pushed !== null && isAllowed(push)
  const write = (work: Promise<void>): Promise<void> => {
    const mine = work.finally(() => writing.delete(mine))
    writing.add(mine)
    return mine
  }
  /** Merges a push. Returns a promise that resolves once the push is on disk, or undefined if the push is not new. */
  const take = (push: Statement<Push>): Promise<void> | undefined => {
    const { news, dropped } = register.take(push)
    if (!news) return undefined
    summary = undefined
    init.onChange()
    return write(
      (async () => {
        await db.put(PREFIX + push.id, push.bytes)
        for (const { id } of dropped) await db.del(PREFIX + id)
      })(),
    )
  }
  const lateFailure = (error: unknown): void => {
    log.error(
      { err: error },
      'failed to save a registry push record received from a peer; it will be synced again after a restart',
    )
  }

  const verified = (bytes: Uint8Array, at = latest()): Statement<Push> | undefined => {
    try {
      return openPush(trust.demand(), bytes, at)
    } catch (error) {
      log.debug({ reason: toFleetError(error).message }, 'rejected an invalid record of a registry push')
      return undefined
    }
  }

  for (const [, bytes] of await db.list(PREFIX)) {
    // Skip the timestamp check, which ran before the push was stored. The clock may have been set back since then.
    const push = verified(bytes, END_OF_TIME)
    if (push !== undefined) register.take(push)
  }

  /**
   * Lists the ids of the pushes whose signer may still push. If the others were listed, peers would fetch and reject
   * them forever.
   */
  const ids = (): Digest[] =>
    register
      .all()
      .filter(isAllowed)
      .map(({ id }) => id)
      .sort()
  const summarise = (): Digest => {
    const of = trust.authority()
    if (summary === undefined || summary.of !== of) summary = { of, digest: sha256(Buffer.from(ids().join(''))) }
    return summary.digest
  }

  PUSHES.serve(network, ([type, what]) => {
    if (type === 'differ') return idList.encode(what === summarise() ? [] : ids())
    return statementList.encode(what.flatMap(id => register.get(id)?.bytes ?? []))
  })

  /** Fetches the signed records of registry pushes that a neighbour has and this node lacks. */
  const exchange = async (peer: NodeId, signal: AbortSignal): Promise<void> => {
    const ask = (request: RequestOf<typeof PUSHES>): Promise<Uint8Array> =>
      PUSHES.call(network, peer, request, timeLimit(REQUEST_TIMEOUT_MS, signal))
    const theirs = idList.decode(await ask(['differ', summarise()]), 'list of registry pushes')
    const lacking = theirs.filter(id => register.get(id) === undefined)
    for (let at = 0; at < lacking.length; at += MAX_STATEMENTS) {
      const wanted = lacking.slice(at, at + MAX_STATEMENTS)
      for (const bytes of statementList.decode(await ask(['get', wanted]), 'records of registry pushes')) {
        const push = verified(bytes)
        if (push !== undefined) await take(push)
      }
    }
  }
  const rounds = new AntiEntropy({ name: 'registry pushes', exchange }, log).start()
  const syncWith = (peer: NodeId | undefined): void => {
    if (peer !== undefined && !rounds.isBusy && trust.authority() !== undefined) rounds.request(peer)
  }
  const timer = setInterval(() => syncWith(init.random.pick(init.polled(network.links()))), SYNC_INTERVAL_MS)

  return {
    async publish({ repository, reference, pushed }) {
      const before = register.newest(repository, reference)
      assertMayPush(trust.demand(), network.self)
      const push = trust.sign(PUSH, {
        node: network.self,
        certificate: trust.credentials()!.certificate,
        repository,
        reference,
        pushed,
        at: millis(Math.max(now(), before === undefined ? 0 : before.body.at + 1)),
      })
      // Save the push to disk before adding it to memory, so that a retry after a failed write does not find it there.
      await write(db.put(PREFIX + push.id, push.bytes))
      const written = take(push)
      if (written === undefined)
        throw new FleetError(
          'unavailable',
          `cannot record the push: the fleet keeps at most ${LIMITS.pushes} pushes (${LIMITS.pushesOfNode} per node), and all of them are newer than this one; check this host's clock`,
        )
      await written
      network.publish('events', encodeEvents('push', push.bytes))
    },
    resolve(repository, reference) {
      const push = register.newest(repository, reference)
      return counts(push) ? push : undefined
    },
    of: repository => register.of(repository).filter(counts),
    live: () => register.all().filter(counts),
    naming: image => register.naming(image).filter(counts),
    gossip(statement) {
      try {
        const push = openPush(trust.demand(), statement, latest())
        if (!register.isNews(push) || !withinRateLimit(push.body.node, now())) return 'ignore'
        const written = take(push)
        written?.catch(lateFailure)
        return written === undefined ? 'ignore' : 'accept'
      } catch (error) {
        return verdictOf(error)
      }
    },
    async importPush(statement) {
      await take(openPush(trust.demand(), statement, millis(latest() + IMPORT_CLOCK_SKEW_MS)))
    },
    linkUp: syncWith,
    async stop() {
      clearInterval(timer)
      await rounds.stop()
      await Promise.allSettled(writing)
    },
  }
}

/** The image that was pushed to the fleet's registry as `repository:tag`. */
export function imageTagged(pushes: Pushes, reference: string): Digest | undefined {
  const [, repository, tag] = /^(.+):([^:/]+)$/.exec(reference) ?? []
  return repository === undefined ? undefined : pushes.resolve(repository, tag!)?.body.pushed.image
}
