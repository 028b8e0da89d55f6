import type { Logger } from 'pino'
import type { Digest, Millis, NodeId, Plan, Random, Statement } from '../../protocol/index.ts'
import type { Conditions, Consent, Down, Intent } from '../../rollout/index.ts'
import type { Noting } from '../cluster/audit/index.ts'
import type { Driver } from '../host/drivers/index.ts'
import type { HostLedger } from '../ledger/local.ts'
import type { Turns } from './host-lock.ts'

/** What a layer is given: its driver, and all that the rest of the daemon does for it. */
export interface LayerInit {
  readonly layer: string
  readonly node: NodeId
  readonly zone: string
  readonly driver: Driver
  readonly ledger: HostLedger
  readonly intent: Intent | null
  /** Which of the host's layers may ask for its permit. */
  readonly turns: Turns
  persistIntent(intent: Intent | null): Promise<void>
  /** Brings all of the image to this host, verified. */
  fetch(image: Digest, signal: AbortSignal, progress: (fraction: number) => void): Promise<void>
  /** Throws `unauthorized` unless those who signed the image, and the plan, may run it in this layer. */
  authorize(image: Digest, plan: Statement<Plan> | undefined): void
  /** Unpacks an image that is here into the directory. */
  unpack(image: Digest, directory: string, signal: AbortSignal): Promise<void>
  /** Members of the group that this node believes to be down, or ill as well where it is only `renewing` what it runs: they count against the budget. */
  unavailable(renewing: boolean): readonly Down[]
  /** Asks peers whether they see a node, this one or the one that was launched in its place, alive and passing. */
  confirm(node: NodeId, signal: AbortSignal): Promise<{ enough: boolean; reason: string }>
  /** Whose place in the plan's roster this node has, where that is not its own. */
  seat(plan: Statement<Plan> | undefined): NodeId | undefined
  /** This host goes, since `heir` has its place: hands on what others rely on, and says goodbye. */
  depart(heir: NodeId | undefined, signal: AbortSignal): Promise<void>
  /** This host has been ended, and is about to be gone. */
  onRetired(): void
  /** Resolves when nobody is sent to what the layer offers any more. */
  quiesce(signal: AbortSignal): Promise<void>
  labelOf(image: Digest): string | null
  /** What an image that is here says of itself. */
  conditionsOf(image: Digest): Conditions | undefined
  /** The operators' leave to replace this host; null where its group is not protected. */
  consent(): Consent | null
  /** What the other layers of this host run. */
  beside(): Readonly<Record<string, Digest | null>>
  /** Something else is current: other layers may have waited for it. */
  onFlip(): void
  readonly now: () => Millis
  readonly random: Random
  readonly log: Logger
  readonly note: Noting
  /** Keeps what is there before it is given up. Never rejects, and takes no longer than its signal lets it. */
  witness(cause: 'marked' | 'failed' | 'replaced', reason: string, signal: AbortSignal): Promise<void>
  /** Resolves when what was kept has its copies elsewhere, or a while has passed. */
  witnessed(): Promise<void>
  onChange(): void
}

/** What a layer goes by at this moment. Its parts read it, and ./layer.ts alone writes it. */
export interface Standing {
  /** What it is bound to, as it is on disk. */
  bound: Intent | null
  /** The plan that the ledger names. */
  plan: Statement<Plan> | undefined
  /** Told to the ledger with all that depends on the place in the roster. */
  seated: { readonly seat?: NodeId }
}
