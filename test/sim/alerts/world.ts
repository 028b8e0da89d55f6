// Runs the machines of rollout/alerts on many hosts, in steps of a second, as daemon/alerts does. Events reach every
// host that is up and on the same side of a partition, in causal order.
import { type AlertMessage, FEATURES, millis, type NodeId, type Random, seededRandom } from '../../../protocol/index.ts'
import {
  AlertTable,
  type DeliveryResult,
  FailoverLog,
  inTurnOrder,
  isInMinority,
  MAX_REPORTERS,
  MAX_SENDERS,
  messagesOf,
  Outbox,
  Reporter,
  receiptOf,
  troublesIn,
} from '../../../rollout/index.ts'
import { memberView } from '../../support/members.ts'

export type PlantedFault = 'no-receipts' | 'no-standby' | 'own-ids' | 'no-retries' | 'trusts-minority'

type Event = { type: 'alert'; message: AlertMessage; author: NodeId } | { type: 'receipt'; message: AlertMessage }

export class Host {
  readonly id: NodeId
  isUp = true
  awakeSince = 0
  side = 0
  /** Its app fails its checks. */
  isFailing = false
  /** Its disk takes no writes, so it fires no event. */
  isMute = false
  canReachReceiver = true
  table = new AlertTable()
  reporter: Reporter
  outbox = new Outbox([], millis(0))
  readonly events = new Set<Event>()
  /** When it last heard from each host, and whether that one's app was failing then. */
  readonly heard = new Map<Host, { at: number; isFailing: boolean }>()
  sending: { readonly result: DeliveryResult; readonly message: AlertMessage } | undefined

  constructor(readonly name: string) {
    this.id = `id-${name}` as NodeId
    this.reporter = new Reporter(this.id, this.table)
  }

  /** Keeps what the daemon stores. */
  restart(now: number): void {
    this.isUp = true
    this.awakeSince = now
    this.table = new AlertTable(this.table.all())
    this.reporter = new Reporter(this.id, this.table)
    this.outbox = new Outbox(this.outbox.stored(), millis(now))
    this.sending = undefined
  }
}

/** How long membership takes to declare a silent host failed. */
export const DETECTION_MS = 4_000

export class World {
  now = 1_000_000
  readonly hosts: Host[]
  readonly random: Random
  /** `timeout`: the message arrives, but its sender hears nothing. */
  receiver: 'up' | 'down' | 'timeout' = 'up'
  readonly received: { at: number; message: AlertMessage }[] = []
  readonly #log: Event[] = []

  constructor(
    size: number,
    seed: number,
    private readonly fault?: PlantedFault,
  ) {
    this.random = seededRandom(seed)
    this.hosts = Array.from({ length: size }, (_, at) => new Host(`h${String(at).padStart(3, '0')}`))
    this.run(20_000)
  }

  run(ms: number): void {
    for (const end = this.now + ms; this.now < end;) {
      this.now += 1_000
      const up = this.hosts.filter(({ isUp }) => isUp)
      for (const side of Map.groupBy(up, host => host.side).values()) this.#exchange(side)
      for (const host of this.random.shuffle(up)) this.#look(host)
    }
  }

  #exchange(side: readonly Host[]): void {
    const known = this.#log.filter(event => side.some(({ events }) => events.has(event)))
    for (const host of side) {
      for (const other of side) host.heard.set(other, { at: this.now, isFailing: other.isFailing })
      for (const event of known) if (!host.events.has(event)) this.#receive(host, event)
    }
  }

  #receive(host: Host, event: Event): void {
    const now = millis(this.now)
    host.events.add(event)
    if (event.type === 'receipt') return host.outbox.received(receiptOf(event.message), now)
    const alerts = host.table.apply(event.message.alerts, event.author, event.message.at)
    if (alerts.length === 0) return
    host.reporter.heard(now)
    host.outbox.add({ ...event.message, alerts }, now)
  }

  #fire(host: Host, event: Event): void {
    if (host.isMute) return
    this.#log.push(event)
    this.#receive(host, event)
  }

  #look(host: Host): void {
    const now = millis(this.now)
    const members = [...host.heard].map(([{ name, id }, { at, isFailing }]) =>
      memberView(name, {
        id,
        features: FEATURES,
        status: this.now - at >= DETECTION_MS ? 'failed' : 'alive',
        layers: [{ layer: 'app', digest: 'd', state: 'running', health: isFailing ? 'failing' : 'passing' } as never],
      }),
    )
    const order = inTurnOrder(members).map(({ id }) => id)
    const isCutOff = this.fault !== 'trusts-minority' && isInMinority(members)
    const reporters = order.slice(0, this.fault === 'no-standby' ? 1 : MAX_REPORTERS)
    if (reporters.includes(host.id)) {
      const clocks = { steady: now, wall: now }
      const facts = { group: 'default', members, ledger: undefined, now: clocks, settingsOf: () => undefined }
      const troubles = troublesIn(facts as never, new FailoverLog())
      const fleet = this.fault === 'own-ids' ? host.id : 'fleet'
      const due = host.reporter.look(clocks, {
        fleet,
        reporters,
        troubles,
        members,
        isInMinority: isCutOff,
        canJudge: () => true,
      })
      const changes = due.map(({ change }) => change)
      for (const message of messagesOf(changes, host.name, now))
        this.#fire(host, { type: 'alert', message, author: host.id })
    }
    this.#send(host, { turn: order.slice(0, MAX_SENDERS).indexOf(host.id), isInMinority: isCutOff })
  }

  /** The answer comes a step after the request, so a sender can die in between. */
  #send(host: Host, view: { turn: number; isInMinority: boolean }): void {
    const now = millis(this.now)
    if (host.sending !== undefined) {
      const { result, message } = host.sending
      host.sending = undefined
      host.outbox.finished(result, now)
      if (result.type === 'sent' && this.fault !== 'no-receipts') this.#fire(host, { type: 'receipt', message })
    }
    const message = host.outbox.next(now, { ...view, awakeSince: host.awakeSince })
    if (message === undefined) return
    const state = host.canReachReceiver ? this.receiver : 'down'
    if (state !== 'down') this.received.push({ at: this.now, message })
    const isSent = state === 'up' || this.fault === 'no-retries'
    host.sending = {
      message,
      result: isSent ? { type: 'sent' } : { type: 'failed', reason: state, mayBeRead: state === 'timeout' },
    }
  }

  /** The changes that the receiver has got, in order. */
  changes() {
    return this.received.flatMap(({ at, message }) => message.alerts.map(change => ({ ...change, arrivedAt: at })))
  }
}
