import type { Digest, Health, LayerState, Millis, NodeId } from '../../protocol/index.ts'
import type { LedgerValue, Permit, PermitKind, PlanLookup, Refusal, UNHEALTHY } from '../ledger/state/value.ts'
import type { HostLabels } from '../placement/index.ts'

/**
 * A write-ahead record of what the node is about to do. If the daemon is killed during a replacement, it reads this
 * record on restart and continues under the same permit.
 */
export type Intent = ReplaceIntent | ReleaseIntent

export interface ReplaceIntent {
  readonly act: 'replace'
  readonly plan: Digest
  readonly token: number
  readonly kind: PermitKind
  readonly from: Digest | null
  readonly to: Digest
  /**
   * How long the new image must stay healthy, and the deadline counted from the flip, both in milliseconds. Copied from
   * the permit's plan, because another plan may start before verification ends.
   */
  readonly minHealthy: number
  readonly deadline: number
  /** Set once the new image has failed. From then on the layer reverts to `from`. */
  readonly failure: string | null
  /** The time of the rollback. Set along with `failure` if the result is inconclusive because the host was offline. */
  readonly inconclusiveAt?: Millis
  /**
   * Set along with `failure` if the image might not be at fault. The host's update fails, but the image is not added to
   * the ledger's deny list.
   */
  readonly unproven?: true
  /** Set along with `failure` if the rollout was rolled back before this host had a result. The host has not failed. */
  readonly interrupted?: true
  /** The number of earlier attempts in which the image seemed to break the host's network (see blame.ts). */
  readonly strikes?: number
  /**
   * Set if the node changes its image on its own, not as a host listed in a plan. The ledger then records the permit as
   * `renew`, whatever this intent's `kind` is.
   */
  readonly converges?: true
  /** Set if `to` is a barrier. The next step needs a new permit. */
  readonly passing?: true
  /** Set if the new image (`to`) is irreversible, so the node does not roll back even if the update fails. */
  readonly oneWay?: true
  /** Only the run settings change, and `to` is the current image. A rollback restores the old settings. */
  readonly reconfigures?: true
  /** The new instance starts beside the old one (see strategies/start-first.ts). */
  readonly startsFirst?: true
  /** The host's condition before the update. Set only for a system layer. */
  readonly before?: HostCondition
}

/** The initial state of a layer that may reboot the host when it switches images (see strategies/system.ts). */
export interface SystemInit {
  /** Whether the layer can roll back to the host's original operating system. */
  readonly isRestorable: boolean
  /**
   * Whether the boot loader gives a new system a single trial boot. If so, any reset before the `commit` effect boots
   * the old system again.
   */
  readonly hasTrial: boolean
  /** Whether the host is running a new system on a trial boot, so that a reset would still boot the old system. */
  readonly isOnTrial: boolean
  /** The outcome of the last switch between system images, as the driver reported it at startup. */
  readonly report: SwitchReport | null
  readonly attempts: Attempts | null
}

/**
 * A host's health and connectivity before a system update: the baseline that the new system must meet to count as
 * healthy.
 */
export interface HostCondition {
  /** The host's other layers that passed their health checks before the system update. */
  readonly healthy: readonly string[]
  readonly hadPeers: boolean
}

/** The state of the operating system switch that ran under permit `token`, as the driver reports it at startup. */
export type SwitchReport = { readonly token: number } & (
  | { readonly state: 'switching' | 'on-trial' | 'committed' }
  /** `isUnproven` is true if the switch may have failed because of a power cut rather than a bad image. */
  | { readonly state: 'failed'; readonly reason: string; readonly isUnproven: boolean }
)

/** Counts a host's attempts to boot one system image under one plan. */
export interface Attempts {
  readonly plan: Digest
  readonly image: Digest
  readonly times: number
  readonly failure: string | null
}

/** The parts of an image's manifest that shape a replacement. */
export interface Conditions {
  /** The images that the host's other layers must run before this image is activated. */
  readonly requires: Readonly<Record<string, Digest>>
  readonly reversible: boolean
  /** The release asks to start before the running one stops, and this host can run both. */
  readonly startsFirst?: boolean
}

/**
 * Persisted before a permit's release is proposed. Another proposer may complete an unanswered proposal at any later
 * time, so the permit must never be used again, even after a restart.
 */
export interface ReleaseIntent {
  readonly act: 'release'
  readonly token: number
  readonly outcome: Outcome
  readonly reason: string
  /**
   * The plan and image that the node failed to catch up with outside a rollout. Kept here because the ledger does not
   * record such failures.
   */
  readonly failedToFollow?: { readonly plan: Digest; readonly image: Digest }
  /** Set if the attempt says nothing about the image because the host was offline. The outcome is then `skipped`. */
  readonly inconclusive?: { readonly plan: Digest; readonly at: Millis; readonly strikes: number }
  readonly unproven?: true
  readonly interrupted?: true
  /** Set if the layer's image must be removed before the permit is released, so that the packaged fleetd runs again. */
  readonly fallsBack?: true
  /** The updated count of boot attempts. It is saved separately before this record is, and outlives this record. */
  readonly attempts?: Attempts
}

/** Why the current slot must be installed again, although its image stays the same. */
export interface Reinstall {
  readonly reason: string
  /** Whether an operator set the taint. If so, the reinstall needs no separate consent, even in a protected group. */
  readonly ordered: boolean
  /**
   * Whether to reinstall the slot now. False until an operator's hotfix expires, though a rollout still replaces the
   * slot.
   */
  readonly due: boolean
  /** The run settings have changed, and the new ones are not applied yet. */
  readonly reconfigures?: true
}

/** Operators' consent to replace this node, required in a protected group. */
export interface Consent {
  /** When the consent expires, or 0 if none was given. */
  readonly until: Millis
  /**
   * The plan that used this consent, or null while it is unused. Once used, the consent is valid only for that plan.
   */
  readonly plan: Digest | null
  /** The command that an operator must run to allow the update, for display in messages. */
  readonly ask: string
}

/**
 * The result reported when a permit is released (see the ledger's `release` action). `passed` means that a required
 * intermediate image was reached; the ledger records it as `skipped`.
 */
export type Outcome = 'ok' | 'rolledback' | 'skipped' | 'passed'

/**
 * Why a switch to another image did not happen. `late`: its deadline (`actBy`) had passed. `busy`: retry later.
 * `refused`: the image cannot run here, so do not retry.
 */
export type FlipFailure = 'late' | 'busy' | 'failed' | 'refused'

/** An unexpected exit of a supervised program. */
export interface Exit {
  readonly reason: string
  /** How long the program ran, in milliseconds. */
  readonly ranFor: number
  /** `bad-command`: the command is missing or not executable. `not-started`: the host could not prepare or start it. */
  readonly cause?: 'bad-command' | 'not-started' | 'out-of-memory' | undefined
  /** Set if the program is not restarted. */
  readonly isFinal?: true
}

export type ReplacementInput =
  | { readonly type: 'wake' }
  /** The clock jumped forward by this many milliseconds, because it was set or the host slept. */
  | { readonly type: 'clock-jumped'; readonly by: number }
  /** The last known ledger value. Only a hint: it can start work but never grants a permit. */
  | {
      readonly type: 'ledger'
      readonly value: LedgerValue
      readonly plans: PlanLookup
      /** This host's name and tags. If absent, no selector matches, so only plans that list the node apply. */
      readonly host?: HostLabels | undefined
      /**
       * The host whose place in the plan this node takes, if any: one that it was launched to replace, or one that is
       * absent.
       */
      readonly rosterId?: NodeId | undefined
    }
  | { readonly type: 'reinstall'; readonly reinstall: Reinstall | null }
  | { readonly type: 'staged'; readonly image: Digest; readonly conditions?: Conditions }
  /** The operators' consent changed. Null means that the group is not protected and needs none. */
  | { readonly type: 'consent'; readonly consent: Consent | null }
  /** Reports the current image of each of the host's other layers. */
  | { readonly type: 'beside'; readonly layers: Readonly<Record<string, Digest | null>> }
  /** Fetching or unpacking the image failed. `isFinal` means that this host can never run it. */
  | { readonly type: 'stage-failed'; readonly image: Digest; readonly reason: string; readonly isFinal?: boolean }
  /** The `ready` hook's result. `busy`: retry later (exit 75). */
  | { readonly type: 'ready'; readonly answer: 'ok' | 'busy' | 'failed'; readonly reason: string }
  /** A permit was granted. `apps` lists the apps that the request named as going down with this layer. */
  | {
      readonly type: 'granted'
      readonly permit: Permit
      /** The permit is older than the request, and this host may have forgotten that it proposed its release. */
      readonly mayBeAbandoned?: boolean
      readonly apps?: readonly string[] | undefined
      readonly before?: HostCondition | undefined
    }
  | { readonly type: 'not-granted'; readonly refusal: Refusal | 'no-quorum'; readonly reason: string }
  | { readonly type: 'intent-persisted' }
  /** The write failed, and the previous intent is still on disk. */
  | { readonly type: 'intent-not-persisted'; readonly reason: string }
  /** The ledger holds a permit for this node that no layer knows about: granted late, or just before a restart. */
  | { readonly type: 'forgotten'; readonly permit: Permit }
  | { readonly type: 'drained'; readonly answer: 'ok' | 'busy' | 'failed'; readonly reason: string }
  /** The layer is back in service. */
  | { readonly type: 'undrained' }
  /** Returning the layer to service failed. `isFinal` means that a retry cannot help. */
  | { readonly type: 'undrain-failed'; readonly reason: string; readonly isFinal?: boolean }
  /** The result of a quorum read that started no earlier than `asked`. `value` is null without a quorum. */
  | { readonly type: 'reread'; readonly asked: Millis; readonly value: LedgerValue | null }
  /** With `isBeside`, the image runs as a second instance, and the current one is unchanged. */
  | { readonly type: 'flipped'; readonly image: Digest; readonly isBeside?: true }
  | { readonly type: 'flip-failed'; readonly image: Digest; readonly why: FlipFailure; readonly reason: string }
  | { readonly type: 'removed' }
  | { readonly type: 'remove-failed'; readonly reason: string }
  | { readonly type: 'health'; readonly health: Health; readonly reason: string }
  /** The program exited. Sent after the `health` input that the exit causes. */
  | { readonly type: 'exited'; readonly exit: Exit }
  /** The host cannot reach its group. The daemon repeats this input while `view().isInDoubt` is true. */
  | { readonly type: 'cut-off' }
  | { readonly type: 'contact-checked'; readonly isCutOff: boolean }
  /** Whether enough peers see this node alive and passing. */
  | { readonly type: 'confirmed'; readonly enough: boolean; readonly reason: string }
  /** `image` is set if the commit has made it current. */
  | { readonly type: 'committed'; readonly image?: Digest }
  /** `isUnhealthy`: the new instance has stopped serving, so the old one was kept. */
  | { readonly type: 'commit-failed'; readonly reason: string; readonly isUnhealthy?: true }
  /** The ledger has committed the permit's release. */
  | { readonly type: 'released' }
  /**
   * The permit release was not committed. It is retried unless `gone` says that the ledger no longer holds the permit.
   */
  | { readonly type: 'not-released'; readonly gone: boolean; readonly noQuorum?: true; readonly reason: string }
  /** Another layer's local plan waits for the host lock, which this layer holds. */
  | { readonly type: 'lock-wanted' }
  /** The node is about to leave the fleet, so it gives up its permit and asks for no other. */
  | { readonly type: 'leaving' }
  /** Terminating this host failed. */
  | { readonly type: 'retire-failed'; readonly reason: string }

export type Input<Type extends ReplacementInput['type']> = Extract<ReplacementInput, { type: Type }>

export type ReplacementEffect =
  | { readonly type: 'wakeAt'; readonly at: Millis }
  /** Fetch, verify and unpack an image of `plan` into the inactive slot. Needs no permit and has no deadline. */
  | { readonly type: 'stage'; readonly image: Digest; readonly plan: Digest | null }
  | { readonly type: 'ask-ready'; readonly image: Digest }
  | { readonly type: 'ask-permit'; readonly converges: boolean; readonly failing: boolean }
  /**
   * Write the intent to disk and reply `intent-persisted` after fsync. If `intent` is null, delete the stored one
   * without replying.
   */
  | { readonly type: 'persist-intent'; readonly intent: Intent | null }
  | { readonly type: 'drain'; readonly image: Digest }
  /** Read the ledger from a quorum. The reply must echo `asked`. */
  | { readonly type: 'reread'; readonly asked: Millis }
  /**
   * Return a fully or partly drained layer to service, and reply when done. A surging layer first terminates any new
   * host that it may have launched. An update that starts first only stops its new instance.
   */
  | { readonly type: 'undrain' }
  /**
   * Make this image's slot current and start its program, or reply `flip-failed` if `actBy` has passed. A surging layer
   * instead launches a new host with the image (only one, even if the effect is repeated). `health` and `confirm` then
   * refer to the new host. Likewise, an update that starts first starts a second instance.
   */
  | { readonly type: 'flip'; readonly image: Digest; readonly actBy: Millis | null }
  /** Withdraw the services, stop the program and leave the layer empty. Keep the app's data and logs. */
  | { readonly type: 'remove'; readonly reason: string }
  | { readonly type: 'confirm' }
  /** Make the system that is on trial the default for future boots, or promote the new instance and stop the old. */
  | { readonly type: 'commit' }
  /** Check whether the host can reach its group. With `waitMs`, wait up to that long for it to reconnect. */
  | { readonly type: 'check-contact'; readonly waitMs?: number }
  | {
      readonly type: 'release'
      readonly token: number
      readonly outcome: Exclude<Outcome, 'passed'>
      readonly reason: string
      readonly inconclusive?: true
    }
  /** Leave the fleet and terminate this host, which has been replaced. Reply only on failure, with `retire-failed`. */
  | { readonly type: 'retire' }
  /** Report to the ledger that this node already runs the target image. */
  | { readonly type: 'already'; readonly generation: number; readonly image: Digest }
  /** Report to the ledger that this node became unhealthy after its update. Repeated until the ledger records it. */
  | {
      readonly type: typeof UNHEALTHY
      readonly generation: number
      readonly reason: string
      readonly inconclusive?: true
    }
  /** The layer's state changed. Update the health report and log the change. */
  | { readonly type: 'state'; readonly state: LayerState; readonly reason: string }
