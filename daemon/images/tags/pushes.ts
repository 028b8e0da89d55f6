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
import { createRegister } from '../../../rollout/index.ts'
import type { Database } from '../../base/state/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Trust } from '../../cluster/trust/index.ts'
import { encodeEvents } from '../../network/events-topic.ts'
import type { Network, Verdict } from '../../network/index.ts'
import { createPace } from './pace.ts'
import {
  decodeIds,
  decodeQuestion,
  decodeStatements,
  encodeIds,
  encodeQuestion,
  encodeStatements,
  MAX_STATEMENTS,
  SERVICE,
} from './wire.ts'

/** How many members hold what was pushed to a repository, beside the node that took the push. */
export const COPIES = 3
/** How often a neighbour is asked for pushes that gossip has not brought. Milliseconds. */
const COMPARE_EVERY = 30_000
const ASK_TIMEOUT = 10_000
const PREFIX = 'push/'
const WHENEVER = millis(Number.MAX_SAFE_INTEGER)
/** How far a clock may be behind that has lost its battery. One that is ahead by more, elsewhere, would hold its tags for ever. Milliseconds. */
const BEHIND = 366 * 86_400_000

/** What a reference stands for now. */
export type LivePush = Statement<Push & { pushed: NonNullable<Push['pushed']> }>

/** The pushes that this node knows of, kept on disk and compared with those of others. */
export interface Pushes {
  /** Says that this node took a push, or a deletion where `pushed` is null. Resolves once it is on disk here and on its way. Throws `unauthorized` where the policy forbids it. */
  publish(push: Pick<Push, 'repository' | 'reference' | 'pushed'>): Promise<void>
  /** What a reference stands for; undefined when nothing, or when it was deleted. */
  resolve(repository: string, reference: string): LivePush | undefined
  /** What all references of a repository stand for, without those that were deleted. */
  of(repository: string): readonly LivePush[]
  /** Live pushes of all repositories. */
  live(): readonly LivePush[]
  /** Live pushes of this image of the fleet. */
  naming(image: Digest): readonly LivePush[]
  gossip(statement: Uint8Array): Verdict
  /** Takes one that somebody has brought to this host, which may have no clock that is right. Throws `unauthorized`, `refused` and `corrupt`. */
  bring(statement: Uint8Array): Promise<void>
  linkUp(peer: NodeId): void
  stop(): Promise<void>
}

export interface PushesInit {
  readonly network: Network
  readonly trust: Pick<Trust, 'authority' | 'demand' | 'sign' | 'credentials'>
  readonly db: Pick<Database, 'put' | 'del' | 'list'>
  readonly now: () => Millis
  /** What others have said is measured by the latest time that is known to have come. */
  readonly latest: () => Millis
  readonly random: Random
  readonly log: Logger
  /** The newest push of some reference is another one now. */
  readonly onChange: () => void
}

export async function createPushes(init: PushesInit): Promise<Pushes> {
  const { network, trust, db, now, latest, log } = init
  const register = createRegister({ pushes: LIMITS.pushes, ofNode: LIMITS.pushesOfNode })
  const inPace = createPace()
  const stopping = new AbortController()
  const writing = new Set<Promise<void>>()
  let summary: { readonly of: Authority | undefined; readonly digest: Digest } | undefined
  let comparing: Promise<void> | undefined

  /** A node that was put out since, or may not push any more, has said nothing. */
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
  /** Undefined when it is no news; else a promise that resolves when it is on disk. */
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
      'a push that others took is not kept on this disk; it comes again from them after a restart',
    )
  }

  const believed = (bytes: Uint8Array, at = latest()): Statement<Push> | undefined => {
    try {
      return openPush(trust.demand(), bytes, at)
    } catch (error) {
      log.debug({ reason: toFleetError(error).message }, 'a push was not believed')
      return undefined
    }
  }

  for (const [, bytes] of await db.list(PREFIX)) {
    // It was believed when it was written, and the clock may have been set back since.
    const push = believed(bytes, WHENEVER)
    if (push !== undefined) register.take(push)
  }

  /** Those that others take: whoever was started after a revocation does not know the rest, and must not ask for it again and again. */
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

  network.serve(SERVICE, (_from, body) => {
    const question = decodeQuestion(body)
    if (question.type === 'differ') return encodeIds(question.summary === summarise() ? [] : ids())
    return encodeStatements(question.ids.flatMap(id => register.get(id)?.bytes ?? []))
  })

  /** Fetches what this neighbour knows and we do not. */
  const compare = async (peer: NodeId): Promise<void> => {
    const ask = (body: Uint8Array): Promise<Uint8Array> =>
      network.request(peer, SERVICE, body, {
        signal: timeLimit(ASK_TIMEOUT, stopping.signal),
      })
    const theirs = decodeIds(await ask(encodeQuestion({ type: 'differ', summary: summarise() })))
    const lacking = theirs.filter(id => register.get(id) === undefined)
    for (let at = 0; at < lacking.length; at += MAX_STATEMENTS) {
      const wanted = lacking.slice(at, at + MAX_STATEMENTS)
      for (const bytes of decodeStatements(await ask(encodeQuestion({ type: 'get', ids: wanted })))) {
        const push = believed(bytes)
        if (push !== undefined) await take(push)
      }
    }
  }
  const compareSoon = (peer: NodeId | undefined): void => {
    if (peer === undefined || comparing !== undefined || trust.authority() === undefined) return
    comparing = compare(peer)
      .catch(error => log.debug({ peer, reason: toFleetError(error).message }, 'pushes could not be compared'))
      .finally(() => {
        comparing = undefined
      })
  }
  const timer = setInterval(() => compareSoon(init.random.shuffle([...network.links()])[0]), COMPARE_EVERY)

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
      // First on disk: a client that asks again after a failure must not hear that all is well.
      await write(db.put(PREFIX + push.id, push.bytes))
      const written = take(push)
      if (written === undefined)
        throw new FleetError(
          'unavailable',
          `the fleet keeps ${LIMITS.pushes} pushes, ${LIMITS.pushesOfNode} of one node, and newer ones than this have taken all room`,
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
        if (!register.isNews(push) || !inPace(push.body.node, now())) return 'ignore'
        const written = take(push)
        written?.catch(lateFailure)
        return written === undefined ? 'ignore' : 'accept'
      } catch (error) {
        const { code } = toFleetError(error)
        return code === 'corrupt' || code === 'too-large' || code === 'unauthorized' ? 'reject' : 'ignore'
      }
    },
    async bring(statement) {
      await take(openPush(trust.demand(), statement, millis(latest() + BEHIND)))
    },
    linkUp: compareSoon,
    async stop() {
      stopping.abort()
      clearInterval(timer)
      await comparing
      await Promise.allSettled(writing)
    },
  }
}
