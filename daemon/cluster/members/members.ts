import { setMaxListeners } from 'node:events'
import type { Logger } from 'pino'
import {
  type Bucket,
  createBucket,
  createMembership,
  decodeFrame,
  decodeGossip,
  encodeFrame,
  type Frame,
  type GossipKind,
  type Heard,
  type MemberEvent,
  type Membership,
  type MembershipEffect,
  type MembershipInput,
  type MemberView,
  type Profile,
  type SelfRecord,
  type SelfVitals,
} from '../../../membership/index.ts'
import {
  type Address,
  documentId,
  type FleetError,
  type Millis,
  type NodeId,
  nodeSigner,
  openDismissal,
  openRecord,
  openSuspicion,
  openVitals,
  type Plan,
  type Random,
  RECORD,
  type Statement,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Stores } from '../../base/state/index.ts'
import { pause } from '../../base/time-limit.ts'
import { DialError, type Network, type NetworkEvents, type Verdict } from '../../network/index.ts'
import type { Trust } from '../trust/index.ts'
import { checkDocument } from './documents.ts'
import { watchLoopDelay } from './loop-delay.ts'

const LEAVE_GRACE = 500

export interface Twin {
  readonly at: Millis
  readonly addresses: readonly Address[]
}

export interface Members {
  members(): readonly MemberView[]
  find(node: NodeId): MemberView | undefined
  links(): readonly NodeId[]
  knows(node: NodeId): boolean
  stats(): ReturnType<Membership['stats']>
  /** When another daemon was last heard to speak with this node's key, and where it said to be. Null: never in this life. */
  twin(): Twin | null
  join(addresses: readonly Address[], peer?: NodeId): void
  changeRecord(change: Partial<SelfRecord>): void
  record(): SelfRecord
  setVitals(vitals: SelfVitals): void
  /** Keeps a document, and passes it on to everybody. Resolves when it is on disk. */
  addDocument(document: Uint8Array): Promise<void>
  /** Forgets a document, here alone, and asks nobody for it. */
  dropDocument(document: Uint8Array): void
  /** What was refused is asked for again: another policy is in force, or more is known of the ledgers. */
  askAgain(): void
  revoked(node: NodeId): void
  /** Has done with a node that is failed, overdue or left; with `prune` it is listed no more. Of no effect on others. */
  dismiss(node: NodeId, prune: boolean): void
  /** Says goodbye; resolves when the neighbours have had time to hear it. */
  leave(): Promise<void>
  stop(): void
  /** What the network tells; wired by the composition root. */
  readonly events: Pick<NetworkEvents, 'linkUp' | 'linkDown' | 'frame' | 'heard' | 'discovered'>
  gossip(message: Uint8Array): Verdict
}

export interface MembersInit {
  readonly network: Network
  readonly trust: Trust
  readonly store: Pick<Stores, 'peers' | 'documents'>
  readonly profile: Profile
  readonly epoch: number
  readonly record: SelfRecord
  readonly now: () => Millis
  /** The same clock with fractions, for round trips. */
  readonly exactNow: () => Millis
  readonly random: Random
  readonly log: Logger
  /** Whether a ledger is known to go by this plan. */
  isGoneBy(plan: Statement<Plan>): boolean
  onEvent(event: MemberEvent, member: MemberView): void
  /** A document came from another node; it has been checked and is on disk. `before`: it was there when the daemon started. Rejects when it is to be taken again. */
  onDocument(document: Uint8Array, before: boolean): Promise<void>
  /** A document that somebody sent is badly made or badly signed. It is kept nowhere; the same one may come many times. */
  onRefused(document: Uint8Array, reason: FleetError): void
}

/** Records and vitals of one member that gossip brings: a second, and at once. All hear all of them; what is beyond comes by comparison, the newest alone. */
const TOLD = { perSecond: 5, burst: 50, members: 4_096 }
/** Lines in the log about documents that were refused: a second, and at once. */
const REFUSALS = { rate: 1, burst: 10 }

/** Two daemons with one key outdo each other for as long as both live: it is said this often. Milliseconds. */
const TWIN_EVERY = 60_000
/** How soon a document is written again that could not be. Milliseconds. */
const KEEP_AGAIN = 10_000

/** Runs the membership machine on the network: verifies what comes in, carries out what comes back. */
export async function createMembers(init: MembersInit): Promise<Members> {
  const { network, trust, store, now, exactNow, log } = init
  const stopping = new AbortController()
  setMaxListeners(0, stopping.signal) // every connection that is being made listens
  let timer: NodeJS.Timeout | undefined
  let dueAt = exactNow()
  const loop = watchLoopDelay()
  let own = init.record
  let twin: Twin | null = null
  let twinSaid = Number.NEGATIVE_INFINITY

  const open = (kind: GossipKind, bytes: Uint8Array): Heard | undefined => {
    try {
      return verified(kind, bytes)
    } catch (error) {
      log.debug({ kind, reason: toFleetError(error).message }, 'a statement was not believed')
      return undefined
    }
  }
  const verified = (kind: GossipKind, bytes: Uint8Array): Heard => {
    const authority = trust.demand()
    switch (kind) {
      case 'record':
        return { kind, statement: openRecord(authority, bytes, now()) }
      case 'vitals':
        return { kind, statement: openVitals(authority, bytes) }
      case 'suspicion': {
        const statement = openSuspicion(authority, bytes)
        return { kind, statement, observer: nodeSigner(statement) }
      }
      case 'dismissal':
        return { kind, statement: openDismissal(authority, bytes, now()) }
      case 'document':
        try {
          checkDocument(authority, bytes, init.isGoneBy)
        } catch (error) {
          const reason = toFleetError(error)
          sayRefused(reason)
          if (reason.code === 'unauthorized' || reason.code === 'corrupt') init.onRefused(bytes, reason)
          throw error
        }
        return { kind, bytes }
      default:
        return kind satisfies never
    }
  }

  const tellers = new Map<NodeId, Bucket>()
  const mayTell = (author: NodeId): boolean => {
    const bucket = tellers.get(author) ?? createBucket(TOLD.perSecond, TOLD.burst)
    tellers.delete(author)
    if (tellers.size >= TOLD.members) tellers.delete(tellers.keys().next().value!)
    tellers.set(author, bucket)
    return bucket.take(now(), 1)
  }
  /** That somebody tried to order what he may not is worth a line, but not as many as he likes. */
  const refusals = createBucket(REFUSALS.rate, REFUSALS.burst)
  const sayRefused = ({ code, message }: FleetError): void => {
    if (code === 'unauthorized' && refusals.take(now(), 1))
      log.warn({ event: 'document-refused', reason: message }, `refused: ${message}`)
  }

  const machine = createMembership({
    self: network.self,
    profile: init.profile,
    random: init.random,
    epoch: init.epoch,
    record: own,
    now: exactNow(),
    sign: trust.sign,
    open,
    peers: await store.peers.load(),
  })

  let steps = 0
  /** The step that has set the timer. */
  let wokenBy = 0
  const input = (next: MembershipInput): void => {
    if (stopping.signal.aborted) return
    steps += 1
    const step = steps
    for (const effect of machine.step(exactNow(), next)) perform(effect, step)
  }

  const takeFrame = (peer: NodeId, bytes: Uint8Array): void => {
    let frame: Frame
    try {
      frame = decodeFrame(bytes)
    } catch (error) {
      log.warn({ peer }, `peer ${peer} sent garbage and is disconnected: ${toFleetError(error).message}`)
      return network.disconnect(peer)
    }
    input({ type: 'frame', peer, frame })
  }

  const perform = (effect: MembershipEffect, step: number): void => {
    switch (effect.type) {
      case 'wakeAt':
        // What an effect has brought about is a step of its own, and knows better when it is time.
        if (step < wokenBy) return
        wokenBy = step
        if (timer !== undefined && effect.at === dueAt) return
        clearTimeout(timer)
        dueAt = effect.at
        timer = setTimeout(
          () => {
            timer = undefined
            input({ type: 'wake', late: loop.worst() })
          },
          Math.max(0, Math.ceil(effect.at - exactNow())),
        )
        return
      case 'send':
        network.send(effect.peer, encodeFrame(effect.frame))
        return
      case 'beat':
        network.beat(effect.peer)
        return
      case 'publish':
        network.publish('members', effect.message)
        return
      case 'connect':
        network.connect(effect.peer, effect.addresses, stopping.signal).then(
          peer => input({ type: 'linkUp', peer }),
          error => {
            if (stopping.signal.aborted) return
            const failure = error instanceof DialError ? error.failure : 'unreachable'
            log.debug(
              { peer: effect.peer, addresses: effect.addresses, failure },
              `no connection: ${(error as Error).message}`,
            )
            input({
              type: 'dialFailed',
              peer: effect.peer,
              addresses: effect.addresses,
              refused: failure === 'refused',
            })
          },
        )
        return
      case 'knock':
        network
          .knock(effect.addresses, effect.timeout)
          .then(answer => input({ type: 'knocked', peer: effect.peer, answer }))
        return
      case 'release':
        network.release(effect.peer)
        return
      case 'disconnect':
        network.disconnect(effect.peer)
        return
      case 'peers':
        store.peers
          .save(effect.peers)
          .catch(error => log.error({ err: error }, 'cannot remember the addresses of the members'))
        return
      case 'twin':
        twin = { at: now(), addresses: effect.addresses ?? twin?.addresses ?? [] }
        if (twin.at - twinSaid < TWIN_EVERY) return
        twinSaid = twin.at
        log.error(
          { event: 'twin', addresses: twin.addresses },
          'another daemon speaks with the key of this one: its data directory was copied; see fleetctl doctor',
        )
        return
      case 'event':
        init.onEvent(effect.event, effect.member)
        return
      case 'document':
        void take(effect.bytes, false)
        return
      default:
        return effect satisfies never
    }
  }
  const keep = (document: Uint8Array): Promise<void> => store.documents.add(documentId(document), document)
  /** Nobody offers it again, and who was revoked while the disk was full is revoked: what there is no room for is tried until there is. */
  const take = async (document: Uint8Array, before: boolean): Promise<void> => {
    for (;;) {
      try {
        if (!before) await keep(document)
        return await init.onDocument(document, before)
      } catch (error) {
        if (stopping.signal.aborted) return
        log.error({ err: error }, 'a document cannot be kept, and counts for nothing here yet; it is tried again')
        await pause(KEEP_AGAIN, stopping.signal)
      }
    }
  }

  for (const document of await store.documents.load()) {
    machine.step(exactNow(), { type: 'document', bytes: document })
    void take(document, true)
  }
  input({ type: 'wake', late: 0 })

  return {
    members: () => machine.members(),
    find: node => machine.member(node),
    links: () => machine.links(),
    knows: node => machine.knows(node),
    stats: () => machine.stats(),
    twin: () => twin,
    join: (addresses, peer) => input({ type: 'join', addresses, peer }),
    changeRecord(change) {
      const next = { ...own, ...change }
      // Others would refuse a record with tags that the invite does not allow, or that is too long, and nothing that this node says would count any more.
      if (change.tags !== undefined) {
        const record = { ...next, node: network.self, epoch: init.epoch, seq: 1, presence: 'here' as const }
        openRecord(trust.demand(), trust.sign(RECORD, record).bytes, now())
      }
      own = next
      input({ type: 'record', change })
    },
    record: () => own,
    setVitals: vitals => input({ type: 'vitals', vitals }),
    async addDocument(document) {
      await keep(document)
      input({ type: 'document', bytes: document })
    },
    dropDocument(document) {
      const id = documentId(document)
      input({ type: 'forget', id })
      store.documents.remove(id).catch(error => log.warn({ err: error }, 'a document could not be deleted'))
    },
    askAgain: () => input({ type: 'policy' }),
    revoked: node => input({ type: 'revoked', node }),
    dismiss: (node, prune) => input({ type: 'dismiss', node, prune }),
    async leave() {
      input({ type: 'leave' })
      await new Promise(resolve => setTimeout(resolve, LEAVE_GRACE))
    },
    stop() {
      stopping.abort()
      clearTimeout(timer)
      loop.stop()
    },
    events: {
      linkUp: peer => input({ type: 'linkUp', peer }),
      linkDown: peer => input({ type: 'linkDown', peer }),
      frame: takeFrame,
      heard: peer => input({ type: 'heard', peer }),
      discovered: (peer, addresses) => input({ type: 'join', addresses, peer }),
    },
    gossip(message) {
      let item: Heard
      try {
        item = verified(...decodeGossip(message))
      } catch (error) {
        const { code } = error as FleetError
        // What is badly made or badly signed costs its sender; what only does not fit our policy chain yet does not.
        return code === 'corrupt' || code === 'too-large' || code === 'unauthorized' ? 'reject' : 'ignore'
      }
      const author =
        item.kind === 'document' ? undefined : 'node' in item.statement.body ? item.statement.body.node : undefined
      const news = machine.news(item)
      // Of what is no news nothing is passed on: to say it again for another must not use up what that one may say.
      if (news && author !== undefined && !mayTell(author)) return 'ignore'
      input({ type: 'gossip', heard: item })
      return news ? 'accept' : 'ignore'
    },
  }
}
