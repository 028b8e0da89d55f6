import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { backoffMs, fields, hostProgressSchema, LIMITS, type NodeId, setRecent } from '../../../protocol/index.ts'
import { untilNextSecondMs } from '../../base/every.ts'
import { timeLimit, unlessAborted } from '../../base/time-limit.ts'
import type { Network } from '../../network/index.ts'
import { defineRpc, message } from '../../network/rpc/define.ts'
import type { LayerView } from '../layer/layer.ts'

// Streams rollout progress. While a client follows a rollout, the daemon serving that client subscribes to the hosts
// being updated, which then push each step to that daemon.

const MAX_MESSAGE_BYTES = 2 * LIMITS.manifest
/** The request timeout is long because a timeout closes the connection, and reconnecting adds load to a busy host. */
const REQUEST_TIMEOUT_MS = 20_000
/** The maximum time that `read` waits for a subscription request, counted from when the request was sent. */
const READ_WAIT_MS = 2_000
const BACKOFF_MS = { first: 500, last: 16_000 }
/** How long a subscription lasts on the pushing host. The subscriber expires it slightly earlier, after `TRUST_MS`. */
const LEASE_MS = 65_000
const TRUST_MS = 60_000
/**
 * The minimum interval between pushes that change only a step's reason, and the delay before retrying a failed push.
 */
const SLOW_PUSH_MS = 5_000
const MAX_SUBSCRIPTIONS = 64

const snapshotSchema = z.object({
  /** A sequence number that orders the host's snapshots. It starts over when the host's daemon restarts. */
  seq: fields.counter,
  /** The plan that `progress` is about. Null if the host has no such layer yet. */
  plan: fields.digest.nullable(),
  progress: hostProgressSchema,
})
const SUBSCRIBE = defineRpc('progress-subscribe', {
  request: message(fields.label, MAX_MESSAGE_BYTES),
  response: message(snapshotSchema, MAX_MESSAGE_BYTES),
})
/** Sends a layer's snapshot to a subscriber. The response says whether the subscriber still wants them. */
const PUSH = defineRpc('progress', {
  request: message(z.tuple([fields.label, snapshotSchema]), MAX_MESSAGE_BYTES),
  response: message(z.boolean(), MAX_MESSAGE_BYTES),
})
type Snapshot = z.infer<typeof snapshotSchema>
export type LayerProgressReport = Omit<Snapshot, 'seq'>

const NOTHING: LayerProgressReport = { plan: null, progress: { steps: [], problem: null, failure: null } }

type Host = Pick<MemberSnapshot, 'id' | 'epoch'>
type OccasionOf = (report: LayerProgressReport) => string

export interface ProgressFeed {
  /**
   * Returns the progress that a host last pushed for a layer. The result's `plan` is null until the host first answers.
   * Subscribes on first use and after the host's daemon restarts, retrying failures with backoff. A fresh report is
   * also requested whenever `occasionOf` returns a new, non-empty key.
   */
  read(host: Host, layer: string, occasionOf: OccasionOf): Promise<LayerProgressReport>
}

interface Subscriber {
  readonly node: NodeId
  readonly layer: string
  readonly until: number
  sent: LayerProgressReport | undefined
  sentAt: number
  isSending: boolean
}

interface Subscription {
  snapshot: Snapshot
  occasion: string
  /** Resolves when the subscription request ends, or after `READ_WAIT_MS`. */
  ready?: Promise<void>
  /** When to retry the subscription request. Set only after a failure. */
  retry?: { readonly at: number; readonly failures: number }
  readonly epoch: number
  readonly expiry: NodeJS.Timeout
}

const withoutReasons = ({ plan, progress }: LayerProgressReport): unknown => ({
  plan,
  ...progress,
  steps: progress.steps.map(({ seq }) => seq),
})

export function createProgressFeed(network: Network, layers: readonly LayerView[]): ProgressFeed {
  const reportOf = (name: string): LayerProgressReport => layers.find(each => each.name === name)?.progress() ?? NOTHING
  serveSubscribers(network, reportOf)
  const subscriptions = new Map<string, Subscription>()

  PUSH.serve(network, ([layer, snapshot], from) => {
    const known = subscriptions.get(`${from} ${layer}`)
    if (known !== undefined && snapshot.seq > known.snapshot.seq) known.snapshot = snapshot
    return known !== undefined
  })

  function subscribe({ id: node, epoch }: Host, layer: string, occasionOf: OccasionOf): Subscription {
    const key = `${node} ${layer}`
    const last = subscriptions.get(key)
    clearTimeout(last?.expiry)
    const expiry = setTimeout(() => subscriptions.delete(key), TRUST_MS).unref()
    const failures = last?.epoch === epoch && last.retry ? last.retry.failures : 0
    // Register the subscription before sending the request, because a push may arrive before the response.
    const mine: Subscription = { snapshot: { ...NOTHING, seq: 0 }, occasion: occasionOf(NOTHING), epoch, expiry }
    subscriptions.set(key, mine)
    const ended = SUBSCRIBE.call(network, node, layer, timeLimit(REQUEST_TIMEOUT_MS)).then(
      snapshot => {
        if (snapshot.seq > mine.snapshot.seq) mine.snapshot = snapshot
        mine.occasion = occasionOf(mine.snapshot)
      },
      () => {
        mine.retry = { at: performance.now() + backoffMs(BACKOFF_MS, failures), failures: failures + 1 }
      },
    )
    mine.ready = unlessAborted(ended, timeLimit(READ_WAIT_MS))
    return mine
  }

  return {
    async read(host, layer, occasionOf) {
      if (host.id === network.self) return reportOf(layer)
      const known = subscriptions.get(`${host.id} ${layer}`)
      const isCurrent =
        known?.epoch === host.epoch &&
        ['', known.occasion].includes(occasionOf(known.snapshot)) &&
        (known.retry === undefined || performance.now() < known.retry.at)
      const subscription = isCurrent ? known : subscribe(host, layer, occasionOf)
      await subscription.ready
      return subscription.snapshot
    },
  }
}

function serveSubscribers(network: Network, reportOf: (layer: string) => LayerProgressReport): void {
  const subscribers = new Map<string, Subscriber>()
  let timer: NodeJS.Timeout | undefined
  let seq = 0

  async function push(key: string, subscriber: Subscriber, report: LayerProgressReport): Promise<void> {
    const { node, layer } = subscriber
    Object.assign(subscriber, { sent: report, sentAt: performance.now(), isSending: true })
    try {
      const isWanted = await PUSH.call(network, node, [layer, { ...report, seq: ++seq }], timeLimit(REQUEST_TIMEOUT_MS))
      if (!isWanted && subscribers.get(key) === subscriber) subscribers.delete(key)
    } catch {
      subscriber.sent = undefined
    }
    subscriber.isSending = false
  }

  /** Pushes changed progress to subscribers. Runs once a second, so all steps within a second go out in one push. */
  function check(): void {
    const now = performance.now()
    for (const [key, subscriber] of subscribers) {
      const { sent, sentAt, isSending, until } = subscriber
      const report = reportOf(subscriber.layer)
      if (now > until) subscribers.delete(key)
      if (now > until || isSending || (report.progress === sent?.progress && report.plan === sent.plan)) continue
      const isStep = sent !== undefined && !isDeepStrictEqual(withoutReasons(report), withoutReasons(sent))
      if (isStep || (now - sentAt > SLOW_PUSH_MS && !isDeepStrictEqual(report, sent)))
        void push(key, subscriber, report)
    }
    timer = subscribers.size === 0 ? undefined : setTimeout(check, untilNextSecondMs()).unref()
  }

  SUBSCRIBE.serve(network, (layer, node) => {
    const key = `${node} ${layer}`
    const [sent, sentAt] = [reportOf(layer), performance.now()]
    const subscriber: Subscriber = { node, layer, until: sentAt + LEASE_MS, sent, sentAt, isSending: false }
    setRecent(subscribers, key, subscriber, MAX_SUBSCRIPTIONS)
    if (timer === undefined) timer = setTimeout(check, untilNextSecondMs()).unref()
    return { ...sent, seq: ++seq }
  })
}
