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
  MemberView,
  MonitorItem,
  NodeId,
  NodeOrder,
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

/** A fake daemon for API and CLI tests. It does verify signatures, but its other state is set directly by the test. */
export interface Fake {
  /** The API route handlers. A test may replace any of them. */
  readonly handlers: { -readonly [N in keyof ApiHandlers]: ApiHandlers[N] }
  readonly id: NodeId
  authority: Authority | undefined
  members: MemberView[]
  services: ServiceInstance[]
  promises: HostPromiseView[]
  /** The reports received about host promises, each formatted as `name` or `name: problem`. */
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
  /** The most recently accepted ledger recovery statement. */
  recovery: Recovery | undefined
  /** The latest signed request to set an image's replica count. */
  copiesOrder: Statement<CopiesOrder> | undefined
  left: boolean
  token: InviteToken | undefined
  damaged: Digest[]
  /** Received queries. Each is answered with `answers`. */
  asked: QueryRequest[]
  answers: QueryAnswerView[]
  /** Targets of force-leave, as `name` or `name pruned`. */
  dismissed: string[]
  /** Items that the monitor stream sends on connect. The stream then stays open until the client disconnects. */
  happened: MonitorItem[]
  /** The signed orders received by `POST /v1/marks`, such as taints and drains. */
  nodeOrders: NodeOrder[]
  /** Overrides the default `divergence` response. */
  divergence: Divergence | undefined
  /** If set, `POST /v1/marks` throws this error, as if the target node had rejected the order. */
  refuseOrder: FleetError | undefined
  /** The host's drain status. */
  drain: DrainView | null
  /** The lines of the daemon's audit log. */
  log: string[]
  /** Thrown once, by the next handler call. */
  failNext: Error | undefined
  /** If set, `GET /v1/members` waits for this promise before it responds. */
  hang: Promise<unknown> | undefined
  aborted: number
}

/** The fake's state, without the handlers. */
export type State = Omit<Fake, 'handlers'>

/** State and helpers that the fake handlers share. */
export interface Ground {
  readonly fake: State
  readonly tags: Record<string, string>
  /** Callbacks that wake the streaming routes when the fake's state changes. */
  readonly listeners: Set<() => void>
  /** Throws `failNext` if it is set. */
  trip(): void
  /** Returns the fleet's policy and revocations. Throws if the daemon has not joined a fleet. */
  demand(): Authority
  find(ref: string): ImageDetail
  info(): Info
}
