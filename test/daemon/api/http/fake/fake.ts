import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import type {
  Authority,
  CheckupResult,
  CopiesOrder,
  Digest,
  Divergence,
  DrainView,
  EventRecord,
  FleetError,
  HostPromiseView,
  ImageDetail,
  Info,
  InviteToken,
  MarkOrder,
  MemberView,
  MonitorItem,
  NodeId,
  Order,
  Plan,
  QueryAnswerView,
  QueryRequest,
  Recovery,
  RolloutHistory,
  RolloutStatusView,
  ServiceInstance,
  Statement,
} from '../../../../../protocol/index.ts'

/** A fake daemon. It verifies signatures for real, and the test sets all other state. */
export interface Fake {
  /** A test may replace any handler. */
  readonly handlers: { -readonly [N in keyof ApiHandlers]: ApiHandlers[N] }
  readonly id: NodeId
  authority: Authority | undefined
  members: MemberView[]
  services: ServiceInstance[]
  promises: HostPromiseView[]
  /** Received host promise reports, as `name` or `name: problem`. */
  reports: string[]
  images: Map<Digest, ImageDetail>
  plans: Plan[]
  orders: Order[]
  /** The status that the rollout routes return. `push` updates it. */
  status: RolloutStatusView
  history: RolloutHistory['generations']
  checkup: CheckupResult
  push(change: Partial<RolloutStatusView>): void
  events: EventRecord[]
  /** Records an event and notifies subscribers. */
  deliver(name: string, payload?: Uint8Array, coalesce?: boolean): EventRecord
  denied: Digest[]
  revoked: NodeId[]
  /** The last accepted recovery. */
  recovery: Recovery | undefined
  /** The latest order that sets an image's replica count. */
  copiesOrder: Statement<CopiesOrder> | undefined
  left: boolean
  token: InviteToken | undefined
  damaged: Digest[]
  /** Received queries. Each is answered with `answers`. */
  asked: QueryRequest[]
  answers: QueryAnswerView[]
  /** Targets of force-leave, as `name` or `name pruned`. */
  dismissed: string[]
  /** Items that `monitor` emits immediately. It then stays open until the client disconnects. */
  happened: MonitorItem[]
  /** Received mark orders, such as taints. */
  marks: MarkOrder[]
  /** Overrides the default `divergence` response. */
  divergence: Divergence | undefined
  /** The target node's error for a mark order, or undefined if it accepts the order. */
  refuseMark: FleetError | undefined
  /** The host's drain status. */
  drain: DrainView | null
  /** The lines of its audit log. */
  log: string[]
  /** Thrown once, by the next handler call. */
  failNext: Error | undefined
  /** While set, `members` does not answer. */
  hang: Promise<unknown> | undefined
  aborted: number
}

/** The fake's state, without the handlers. */
export type State = Omit<Fake, 'handlers'>

/** State and helpers that the fake handlers share. */
export interface Ground {
  readonly fake: State
  readonly tags: Record<string, string>
  /** Called on every change that a client can watch. */
  readonly listeners: Set<() => void>
  /** Throws `failNext` if it is set. */
  trip(): void
  /** Throws while the daemon belongs to no fleet. */
  demand(): Authority
  find(ref: string): ImageDetail
  info(): Info
}
