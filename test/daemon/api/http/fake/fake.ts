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

/** A daemon's state without a daemon: signatures are really checked, everything else is set by the test. */
export interface Fake {
  /** A test may replace any handler. */
  readonly handlers: { -readonly [N in keyof ApiHandlers]: ApiHandlers[N] }
  readonly id: NodeId
  authority: Authority | undefined
  members: MemberView[]
  services: ServiceInstance[]
  promises: HostPromiseView[]
  /** What was reported, as `name` or `name: problem`. */
  reports: string[]
  images: Map<Digest, ImageDetail>
  plans: Plan[]
  orders: Order[]
  /** What `watch` and `rollout` tell, newest last; `push` adds to it. */
  status: RolloutStatusView
  history: RolloutHistory['generations']
  checkup: CheckupResult
  push(change: Partial<RolloutStatusView>): void
  events: EventRecord[]
  /** Delivers an event, to those that follow too. */
  deliver(name: string, payload?: Uint8Array, coalesce?: boolean): EventRecord
  denied: Digest[]
  revoked: NodeId[]
  /** The last that was taken. */
  recovery: Recovery | undefined
  /** The last word on how many members keep an image. */
  copiesOrder: Statement<CopiesOrder> | undefined
  left: boolean
  token: InviteToken | undefined
  damaged: Digest[]
  /** Queries that were asked, and what they are answered with. */
  asked: QueryRequest[]
  answers: QueryAnswerView[]
  /** Nodes that were made to leave: `name`, or `name pruned`. */
  dismissed: string[]
  /** What `monitor` tells at once; it then goes on until its caller is gone. */
  happened: MonitorItem[]
  /** Orders about what nodes run. */
  marks: MarkOrder[]
  /** What `divergence` tells instead of the usual. */
  divergence: Divergence | undefined
  /** What the node says that an order is carried to; undefined: it obeys. */
  refuseMark: FleetError | undefined
  /** How a host that was drained stands. */
  drain: DrainView | null
  /** The lines of its audit log. */
  log: string[]
  /** Thrown by the next call of anything, once. */
  failNext: Error | undefined
  /** While set, `members` does not answer. */
  hang: Promise<unknown> | undefined
  aborted: number
}

/** All of it but the service, which reads and changes it. */
export type State = Omit<Fake, 'handlers'>

/** What the parts of the service share. */
export interface Ground {
  readonly fake: State
  readonly tags: Record<string, string>
  /** Called whenever something changed that a caller may follow. */
  readonly listeners: Set<() => void>
  /** Throws what was set for the next call. */
  trip(): void
  /** Throws while the daemon belongs to no fleet. */
  demand(): Authority
  find(ref: string): ImageDetail
  info(): Info
}
