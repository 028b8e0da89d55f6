import { join } from 'node:path'
import * as z from 'zod'
import {
  ALERT_EVENT,
  type Alert,
  alertMessageSchema,
  millis,
  notifyName,
  RECEIPT_EVENT,
  receiptSchema,
} from '../../protocol/index.ts'
import { AlertTable, byUrgency, storedQueueSchema, tableEntriesSchema, takesPart } from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { everySeconds } from '../base/every.ts'
import { createSerialQueue } from '../base/serial-queue.ts'
import { type JsonFile, openJsonFile } from '../base/state/index.ts'
import { withDeadline } from '../base/time-limit.ts'
import type { EventBus, UserEvent } from '../cluster/event-bus.ts'
import type { Events } from '../cluster/events/index.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Secrets } from '../host/secrets/index.ts'
import type { Network } from '../network/index.ts'
import { defineRpc, message, NIL } from '../network/rpc/define.ts'
import { Notifications } from './notifications.ts'
import { Notifier } from './notifier.ts'
import { Watch, type WatchSources } from './watch.ts'

const storedSchema = z.object({ entries: tableEntriesSchema, queues: z.record(notifyName, storedQueueSchema) })
type Stored = z.infer<typeof storedSchema>

const MAX_TABLE_BYTES = 4 * 1024 * 1024
const TABLE = defineRpc('alert-table', { request: NIL, response: message(tableEntriesSchema, MAX_TABLE_BYTES) })
const SYNC = { afterStartMs: 3_000, everyMs: 60 * 60_000, retryMs: 5_000, timeoutMs: 4_000 }

export interface Alerts {
  /** The open alerts, the most urgent first. */
  list(): Alert[]
  readonly notifications: Pick<Notifications, 'list' | 'test'>
  start(): void
  stop(): Promise<void>
}

export interface AlertsInit extends WatchSources {
  /** Reaches members that are not neighbours too. */
  readonly network: Network
  readonly eventBus: EventBus
  readonly secrets: Secrets
  /** Undefined until this host has joined a fleet. */
  events(): Events | undefined
}

/** Registers RPC services, so call it before the network starts. */
export async function openAlerts(node: NodeContext, init: AlertsInit): Promise<Alerts> {
  return new FleetAlerts(node, init, await openJsonFile(join(node.dataDir.path, 'alerts.json'), storedSchema))
}

function parsed<T>(schema: z.ZodType<T>, { payload }: UserEvent): T | undefined {
  try {
    return schema.parse(JSON.parse(Buffer.from(payload).toString()))
  } catch {
    return undefined
  }
}

class FleetAlerts implements Alerts {
  readonly notifications: Notifications
  private readonly table: AlertTable
  private readonly watch: Watch
  private readonly notifier: Notifier
  private readonly stopping = new AbortController()
  private readonly inTurn = createSerialQueue()
  private syncAt = 0
  private hasSynced = false

  constructor(
    private readonly node: NodeContext,
    private readonly init: AlertsInit,
    private readonly file: JsonFile<Stored>,
  ) {
    const { network, secrets } = init
    const { signal } = this.stopping
    const fire = async (name: string, payload: object): Promise<void> =>
      void (await init.events()?.fire({ name, payload: Buffer.from(JSON.stringify(payload)), coalesce: false }))
    this.table = new AlertTable(file.initial?.entries)
    this.watch = new Watch(node, { ...init, table: this.table, signal, announce: each => fire(ALERT_EVENT, each) })
    this.notifier = new Notifier(node, {
      network,
      secrets,
      signal,
      stored: file.initial?.queues ?? {},
      confirm: receipt => fire(RECEIPT_EVENT, receipt),
      mayBeCutOff: () => this.watch.mayBeCutOff(),
      onChange: () => this.save(),
    })
    this.notifications = new Notifications(node, secrets, this.notifier)
    TABLE.serve(network, () => this.table.all())
    init.eventBus.subscribe(each => each.type === 'event' && this.receive(each.event))
  }

  list(): Alert[] {
    return this.table
      .open()
      .map(({ change: { status: _, key: __, ...alert } }) => alert)
      .sort(byUrgency)
  }

  start(): void {
    this.syncAt = this.node.now() + SYNC.afterStartMs
    const cancel = everySeconds(1, () => {
      if (this.init.events() === undefined) return
      if (this.node.now() >= this.syncAt) void this.sync()
      this.watch.look()
      this.notifier.look()
    })
    this.stopping.signal.addEventListener('abort', cancel)
  }

  async stop(): Promise<void> {
    this.stopping.abort()
    await this.inTurn(async () => undefined)
  }

  private receive(event: UserEvent): void {
    if (event.name !== ALERT_EVENT && event.name !== RECEIPT_EVENT) return
    const author = this.node.directory.find(event.author)
    // A device never reports, and is the host that is most easily stolen.
    if (author?.class === 'intermittent') return
    if (event.name === RECEIPT_EVENT) {
      const receipt = parsed(receiptSchema, event)
      return receipt && this.notifier.received(receipt, event.author)
    }
    const announced = parsed(alertMessageSchema, event)
    if (announced === undefined) return
    const at = millis(Math.min(announced.at, wallClock()))
    const alerts = this.table.apply(announced.alerts, event.author, at)
    if (alerts.length === 0) return
    this.watch.heard()
    this.notifier.add({ ...announced, reporter: author?.name ?? announced.reporter, alerts })
    this.save()
  }

  /** Reads a neighbour's table, since a new or long-absent member has missed events. */
  private async sync(): Promise<void> {
    const { directory, now, log } = this.node
    const peer = directory.alivePeers().find(id => takesPart(directory.find(id)))
    this.syncAt = now() + (peer === undefined ? SYNC.retryMs : SYNC.everyMs)
    if (peer === undefined || (this.hasSynced && this.table.open().length === 0)) return
    try {
      const ask = (signal: AbortSignal) => TABLE.call(this.init.network, peer, undefined, signal)
      const entries = await withDeadline(this.stopping.signal, SYNC.timeoutMs, ask)
      this.hasSynced = true
      if (entries.length === 0) return
      this.table.merge(entries.map(entry => ({ ...entry, at: millis(Math.min(entry.at, wallClock())) })))
      this.save()
    } catch (error) {
      this.syncAt = now() + SYNC.retryMs
      log.debug({ err: error, peer }, "cannot read a neighbour's alerts; will retry")
    }
  }

  private save(): void {
    if (this.stopping.signal.aborted) return
    this.inTurn(() => this.file.save({ entries: this.table.all(), queues: this.notifier.stored() })).catch(error =>
      this.node.log.warn({ err: error }, 'cannot save the alerts, so a restart may repeat or lose a notification'),
    )
  }
}
