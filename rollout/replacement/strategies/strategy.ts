import type { Digest, Health, LayerState, NodeId } from '../../../protocol/index.ts'
import type { LedgerValue } from '../../ledger/state/value.ts'
import type { Strikes, Symptom } from '../blame.ts'
import type { LedgerCache } from '../ledger-cache.ts'
import type { Move, ReplacementTarget } from '../target.ts'
import type { Outcome, Reinstall, ReleaseIntent, ReplaceIntent, ReplacementInput } from '../types.ts'

/** What a strategy sees of its layer. */
export interface LayerFacts {
  readonly node: NodeId
  readonly ledger: LedgerCache
  /** The token under which a new instance was promoted before the daemon started, if its permit was not released. */
  readonly promotedUnder: number | undefined
  current: Digest | null
  reinstall: Reinstall | null
  health: { readonly state: Health; readonly reason: string }
  strikes: Strikes | null
}

export interface Status {
  readonly state: LayerState
  readonly reason: string
}

/** How far an update had got when the daemon stopped. */
export type Progress =
  | { readonly type: 'switching' | 'switched' | 'committing' | 'committed' }
  /** `symptom` is absent if the intent already records the failure. */
  | { readonly type: 'failed'; readonly reason: string; readonly symptom?: Symptom }

/**
 * How a failed update is undone.
 * - `flip`: switch to the previous image.
 * - `undrain`: the previous image is still current, and only has to return to service.
 * - `discard`: stop the new instance, which the `undrain` effect does.
 * - `empty`: only by emptying the layer, which is done if the host is to try again.
 */
export type WayBack = 'flip' | 'undrain' | 'discard' | 'empty' | 'none'

/**
 * All that differs between kinds of replacement. A strategy answers questions; transitions.ts acts on the answers.
 * Start a new one from `IN_PLACE`.
 */
export interface ReplacementStrategy {
  /** The first stage under the permit. An old instance that serves while the new one starts is not drained first. */
  readonly firstStage: 'draining' | 'rereading'
  /** The stages, in order, between the new image's verification and the permit's release. */
  readonly finalStages: readonly ('handing-over' | 'draining-old' | 'committing')[]
  /** The stage after a successful update's permit is released. */
  readonly afterSuccess: 'idle' | 'retiring'
  /** What the host runs while the layer has no image. */
  readonly withoutImage: 'nothing' | 'something-else' | 'installed-system'
  /** Whether the layer is emptied when its app is not wanted on this host. */
  readonly isRemovable: boolean
  /** Whether the permit may be given up halfway, when the host leaves the fleet or a local plan is waiting. */
  readonly isInterruptible: boolean
  /** Whether a flip may reboot the host, and so take its network and all its apps down. */
  readonly reboots: boolean
  /** What a flip that keeps failing says about the image, and whether a retry waits for another read of the permit. */
  readonly failedFlip: { readonly symptom: Symptom; readonly rereads: boolean }
  readonly wording: Wording
  /** Returns why the layer stays idle instead of making this move, if it does. */
  refuse(layer: LayerFacts, move: Move): Status | undefined
  /** Sees each input before the machine acts on it, and keeps `layer.current` up to date. */
  observe(layer: LayerFacts, input: ReplacementInput): void
  /** Returns undefined if the stored update has not touched what serves, so that it can begin again. */
  progress(layer: LayerFacts, intent: ReplaceIntent): Progress | undefined
  /** Whether an update is finished even though `read` no longer lists its permit. */
  outlivesPermit(layer: LayerFacts, intent: ReplaceIntent, read: LedgerValue): boolean
  /** What a revert or a reinstall does when it misses its deadline. An update always goes back. */
  whenOverdue(layer: LayerFacts, intent: ReplaceIntent, wasCutOff: boolean): 'go-back' | 'give-up' | 'wait'
  wayBack(layer: LayerFacts, intent: ReplaceIntent): WayBack
  /** Returns the strikes (see blame.ts) with which an attempt under this permit begins. */
  strikes(layer: LayerFacts, wanted: ReplacementTarget, token: number): number | undefined
  /** Called when an attempt ends. Returns what else to store with the release of its permit. */
  endAttempt?(intent: ReplaceIntent, outcome: Outcome, reason: string): Pick<ReleaseIntent, 'fallsBack' | 'attempts'>
  /** Called when an operator has asked for another attempt. */
  forgetAttempts?(): void
}

/** The parts of the layer's status that depend on the strategy. */
export interface Wording {
  /** States that are reported as other states. */
  readonly states: Partial<Record<LayerState, LayerState>>
  /** What is being verified, as in "the new image". */
  readonly subject: string
  readonly awaitingQuorum: Status
  readonly flipping: string
  readonly commitFailed: string
  readonly cancelling: Status
  readonly undrainFailed: string
  readonly rolledBack: string
  /** Appended to a failure if the layer is still unhealthy after the rollback. */
  readonly stillUnhealthy: string
}
