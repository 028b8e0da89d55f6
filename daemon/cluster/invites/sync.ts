import type { Logger } from 'pino'
import * as z from 'zod'
import type { FleetError, InviteFact, Millis, NodeId } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, EMPTY, message } from '../../network/rpc/define.ts'
import { AntiEntropy } from '../anti-entropy.ts'
import { type InviteRegistry, SUMMARY_LENGTH } from './registry.ts'
import { type Item, itemSchema, toItem } from './store.ts'

/** The maximum number of statements in one message. Verifying this many blocks the event loop for about 30 ms. */
const ITEMS_PER_MESSAGE = 64
const MAX_MESSAGE_BYTES = 512 * 1024
/** The maximum number of pages in one pull, which is enough for a full registry. */
const MAX_PAGES = 2_048
const REQUEST_TIMEOUT_MS = 15_000
const RETRY_MS = 5_000
/**
 * The minimum interval between pushes that report uses of a reusable invite. These are batched because every push
 * crosses every link, so one push per joining host would make the total traffic quadratic in the fleet size.
 */
const USE_INTERVAL_MS = 30_000

const cursor = z.string().max(64)
const itemsSchema = z.array(itemSchema).max(ITEMS_PER_MESSAGE)
/** Takes the caller's bucket checksums, and returns a page of statements from differing buckets. */
const PULL = defineRpc('invites-pull', {
  request: message(z.tuple([z.array(z.number().int().min(0)).length(SUMMARY_LENGTH), cursor]), MAX_MESSAGE_BYTES),
  response: message(z.tuple([itemsSchema, cursor.nullable()]), MAX_MESSAGE_BYTES),
})
/** Sends a peer new invites, and records of their use or revocation. */
const PUSH = defineRpc('invites-push', { request: message(itemsSchema, MAX_MESSAGE_BYTES), response: EMPTY })

export interface InviteSyncInit {
  readonly registry: InviteRegistry
  readonly network: Pick<Network, 'serve' | 'request'>
  /** The members to exchange statements with now. */
  readonly peers: () => readonly NodeId[]
  readonly receive: (items: readonly Item[], from: NodeId) => void
  readonly now: () => Millis
  readonly log: Logger
}

export interface InviteSync {
  /** Fetches what the peer has and this node lacks. */
  pull(peer: NodeId): void
  /** Sends new invite statements to all peers except `from`. Reports that a reusable invite was used may be delayed. */
  push(facts: readonly InviteFact[], from?: NodeId): void
}

/** Creates the invite sync. It registers RPC services, so call it before the network starts. */
export function createInviteSync(init: InviteSyncInit): InviteSync {
  const { registry, network, peers, receive, now, log } = init
  serve(init)
  /** The pending pulls and pushes for each peer. A peer has at most one request in flight. */
  const work = new Map<NodeId, { pulls: number; readonly outbox: InviteFact[] }>()

  async function pullPages(peer: NodeId): Promise<void> {
    let after: string | null = ''
    for (let pages = 0; after !== null && pages < MAX_PAGES; pages++) {
      const signal = timeLimit(REQUEST_TIMEOUT_MS)
      const page: [Item[], string | null] = await PULL.call(network, peer, [registry.summary(now()), after], signal)
      receive(page[0], peer)
      after = page[1]
    }
  }

  async function exchange(peer: NodeId): Promise<void> {
    const due = work.get(peer)!
    while (due.outbox.length > 0 || due.pulls > 0) {
      const { pulls } = due
      const batch = due.outbox.slice(0, ITEMS_PER_MESSAGE)
      if (batch.length > 0) {
        await PUSH.call(network, peer, batch.map(toItem), timeLimit(REQUEST_TIMEOUT_MS))
        due.outbox.splice(0, batch.length)
      } else {
        await pullPages(peer)
        due.pulls -= pulls
      }
    }
    work.delete(peer)
  }

  /** Starts a separate sync loop for a peer, so that a slow peer cannot delay sending a revocation to the others. */
  function startRounds(peer: NodeId): void {
    const retryMs = (_failures: number, { code }: FleetError): number | undefined => {
      // Do not retry if the peer runs fleetd 0.1 (it answers `not-found`) or has disconnected (it pulls on
      // reconnecting).
      if (code !== 'not-found' && peers().includes(peer)) return RETRY_MS
      work.delete(peer)
      return undefined
    }
    new AntiEntropy({ name: 'invites', exchange, retryMs }, log).start().request(peer)
  }

  function schedule(peer: NodeId, pulls: number, facts: readonly InviteFact[]): void {
    const due = work.get(peer)
    work.set(peer, due ?? { pulls, outbox: [...facts] })
    if (due === undefined) return void startRounds(peer)
    due.pulls += pulls
    if (due.outbox.length < MAX_PAGES * ITEMS_PER_MESSAGE) due.outbox.push(...facts)
  }

  const unsent: { readonly fact: InviteFact; readonly from: NodeId | undefined }[] = []
  /**
   * Batches the reports that a node has joined with a reusable invite. While this timer runs, new reports are queued.
   */
  let timer: NodeJS.Timeout | undefined
  function flush(): void {
    clearTimeout(timer)
    timer = unsent.length === 0 ? undefined : setTimeout(flush, USE_INTERVAL_MS).unref()
    const all = unsent.splice(0)
    for (const peer of peers()) {
      const facts = all.filter(({ from }) => from !== peer).map(({ fact }) => fact)
      if (facts.length > 0) schedule(peer, 0, facts)
    }
  }

  return {
    pull: peer => schedule(peer, 1, []),
    push(facts, from) {
      unsent.push(...facts.map(fact => ({ fact, from })))
      // An urgent statement, such as an invite's revocation, also flushes the queued records of hosts that used an
      // invite. Peers need those records, because hosts that joined before the revocation remain members.
      if (timer === undefined || !facts.every(canWait)) flush()
    },
  }
}

/**
 * True if the statement records a use of a reusable invite. That stops no other host from joining, so the statement can
 * be sent late.
 */
const canWait = ({ kind, invite }: InviteFact): boolean => kind === 'use' && invite.body.once !== true

function serve({ registry, network, receive, now }: InviteSyncInit): void {
  PUSH.serve(network, (items, from) => receive(items, from))
  PULL.serve(network, ([summary, after]) => {
    const rest = registry.differing(summary, now()).filter(({ statement }) => statement.id > after)
    const page = rest.slice(0, ITEMS_PER_MESSAGE)
    return [page.map(toItem), rest.length > page.length ? page.at(-1)!.statement.id : null]
  })
}
