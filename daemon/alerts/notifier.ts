// Sends alerts to the targets that this host holds, when it is this host's turn.
import { randomBytes } from 'node:crypto'
import * as z from 'zod'
import { createTokenBucket, type TokenBucket } from '../../membership/index.ts'
import {
  type AlertMessage,
  alertText,
  FleetError,
  fields,
  type Millis,
  NOTIFY_FORMATS,
  type NodeId,
  type NotifyTarget,
  notifyName,
  type Receipt,
} from '../../protocol/index.ts'
import { MAX_LOOK_GAP_MS, Outbox, receiptOf, type SenderView, type StoredQueue } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Secrets } from '../host/secrets/index.ts'
import type { Network } from '../network/index.ts'
import { defineRpc, message, type ResponseOf } from '../network/rpc/define.ts'
import { deliver } from './deliver.ts'
import { sendersOf, Targets } from './targets.ts'

/** Any member may ask for a test message, so they are limited. */
const TEST_RATE = { perSecond: 0.1, burst: 6 }

const IDLE_LOOK_MS = 8_000

const stateSchema = z.object({
  format: z.enum(NOTIFY_FORMATS),
  host: alertText,
  groups: z.array(fields.label).max(256),
  sentAt: fields.time.nullable(),
  problem: alertText.nullable(),
})
/** Null from a host that does not hold the target. */
const STATE = defineRpc('notify-state', { request: message(notifyName), response: message(stateSchema.nullable()) })
/** Answers with the problem, or null if the message has arrived. */
const TEST = defineRpc('notify-test', { request: message(notifyName), response: message(alertText.nullable()) })

export interface NotifierInit {
  readonly network: Network
  readonly secrets: Pick<Secrets, 'stored' | 'names'>
  readonly stored: Readonly<Record<string, StoredQueue>>
  readonly signal: AbortSignal
  /** Tells the fleet that a message has arrived. */
  confirm(receipt: Receipt): Promise<void>
  mayBeCutOff(): boolean
  onChange(): void
}

export class Notifier {
  private readonly targets: Targets
  private readonly outboxes = new Map<string, Outbox>()
  private readonly sentAt = new Map<string, Millis>()
  private readonly tests = new Map<string, TokenBucket>()
  private readonly idleUntil = new Map<string, number>()
  private lookedAt = Number.NEGATIVE_INFINITY
  private awakeSince = 0

  constructor(
    private readonly node: NodeContext,
    private readonly init: NotifierInit,
  ) {
    this.targets = new Targets(node, init.secrets)
    for (const [name, queue] of Object.entries(init.stored)) this.outboxes.set(name, new Outbox(queue, node.now()))
    STATE.serve(init.network, name => this.ownState(name))
    TEST.serve(init.network, name => this.ownTest(name))
  }

  stored(): Record<string, StoredQueue> {
    return Object.fromEntries([...this.outboxes].map(([name, outbox]) => [name, outbox.stored()]))
  }

  add(message: AlertMessage): void {
    const now = this.node.now()
    for (const name of this.targets.names()) {
      const groups = this.targets.get(name)?.groups ?? []
      const alerts = message.alerts.filter(({ group }) => groups.length === 0 || groups.includes(group))
      if (alerts.length > 0)
        this.outboxes.getOrInsertComputed(name, () => new Outbox([], now)).add({ ...message, alerts }, now)
    }
  }

  received({ target: name, ...receipt }: Receipt, author: NodeId): void {
    const target = this.targets.get(name)
    // A member that could not have sent the message must not be able to suppress it.
    if (target === undefined || !this.targets.mayHaveSent(target, author)) return
    this.outboxes.get(name)?.received(receipt, this.node.now())
    this.sentAt.set(name, wallClock())
    this.init.onChange()
  }

  look(): void {
    const now = this.node.now()
    if (now - this.lookedAt > MAX_LOOK_GAP_MS) this.awakeSince = now
    this.lookedAt = now
    for (const [name, outbox] of this.outboxes) if (!outbox.isEmpty) this.sendIfDue(name, outbox, now)
  }

  stateAt(node: NodeId, name: string, signal: AbortSignal): Promise<ResponseOf<typeof STATE>> {
    const { network } = this.init
    return node === network.self ? Promise.resolve(this.ownState(name)) : STATE.call(network, node, name, signal)
  }

  testAt(node: NodeId, name: string, signal: AbortSignal): Promise<string | null> {
    const { network } = this.init
    return node === network.self ? this.ownTest(name) : TEST.call(network, node, name, signal)
  }

  private sendIfDue(name: string, outbox: Outbox, now: Millis): void {
    const target = this.targets.get(name)
    if (target === undefined) {
      this.outboxes.delete(name)
      return this.init.onChange()
    }
    const due = outbox.next(now, { ...this.viewOf(name, target, now), awakeSince: this.awakeSince })
    if (due !== undefined) void this.send(name, target, outbox, due)
  }

  /** It takes a pass over all members, so a host that is no sender looks again only now and then. */
  private viewOf(name: string, target: NotifyTarget, now: Millis): Omit<SenderView, 'awakeSince'> {
    if (now >= (this.idleUntil.get(name) ?? 0)) {
      const turn = sendersOf(this.node, target).findIndex(({ id }) => id === this.node.network.self)
      if (turn >= 0) return { turn, isInMinority: this.init.mayBeCutOff() }
      this.idleUntil.set(name, now + IDLE_LOOK_MS)
    }
    return { turn: -1, isInMinority: false }
  }

  private async send(name: string, target: NotifyTarget, outbox: Outbox, message: AlertMessage): Promise<void> {
    const { log, now, trust } = this.node
    this.init.onChange()
    const result = await deliver(target, { ...message, fleet: trust.demand().fleet }, this.init.signal)
    if (this.init.signal.aborted) return
    outbox.finished(result, now())
    this.init.onChange()
    if (result.type !== 'sent')
      return log.warn({ event: 'notification-failed', target: name }, `cannot notify ${name}: ${result.reason}`)
    await this.init
      .confirm({ target: name, ...receiptOf(message) })
      .catch(err => log.warn({ err }, `cannot announce that ${name} was notified, so another host may repeat it`))
  }

  private ownState(name: string): ResponseOf<typeof STATE> {
    const target = this.targets.get(name)
    if (target === undefined) return null
    const { format, url, groups } = target
    const problem = this.outboxes.get(name)?.problem ?? null
    return { format, host: new URL(url).host, groups, sentAt: this.sentAt.get(name) ?? null, problem }
  }

  private async ownTest(name: string): Promise<string | null> {
    const { directory, network, trust, now } = this.node
    const target = this.targets.get(name)
    if (target === undefined) throw new FleetError('not-found', 'it has not received the target yet')
    const tests = this.tests.getOrInsertComputed(name, () => createTokenBucket(TEST_RATE.perSecond, TEST_RATE.burst))
    if (!tests.take(now(), 1)) throw new FleetError('too-many', 'it has sent too many test messages; wait a minute')
    const [id, reporter] = [randomBytes(8).toString('hex'), directory.find(network.self)!.name]
    const test = { id, reporter, at: wallClock(), alerts: [], fleet: trust.demand().fleet }
    const result = await deliver(target, test, this.init.signal)
    if (result.type !== 'sent') return result.reason
    // The receipt makes every sender retry what it has queued, and forget its last failure.
    await this.init.confirm({ target: name, ...receiptOf(test) }).catch(() => undefined)
    return null
  }
}
