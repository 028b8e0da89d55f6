import {
  type Digest,
  type Health,
  type HostProgress,
  INSTALLED_SYSTEM,
  type LayerStatus,
  type MissingImage,
  shortNameOf,
} from '../../../protocol/index.ts'
import { appState, countSettled, isForward, type Replacement, rosterIndex } from '../../../rollout/index.ts'
import type { LayerInit, SharedLayerState } from './init.ts'
import type { LayerProgress } from './progress.ts'
import type { LayerStaging } from './staging.ts'

/** The read-only state of a layer. */
export interface LayerView {
  readonly name: string
  status(): LayerStatus
  health(): { health: Health; reason: string }
  /** Names a service whose own checks fail, with the reason. That does not change the layer's health. */
  failingService(): string | undefined
  /** Warnings for the operator about the layer's program, which may exist even if the program is healthy. */
  warnings(): Promise<string[]>
  /** If data that the layer's program had on this host is gone, says so. */
  dataLoss(): Promise<string | undefined>
  /** Explains what the layer is waiting for, or why it is idle. */
  explain(): string
  missingImage(): MissingImage | undefined
  /** Returns the layer's progress on its app's newest plan. */
  progress(): { readonly plan: Digest | null; readonly progress: HostProgress }
  /** The image that the layer ran before the current one, if a slot still holds it. */
  previous(): { readonly digest: Digest; readonly version: string | null } | null
  /** Whether the layer was created on demand and has nothing to run. The host no longer reports such a layer. */
  isGone(): boolean
  /** Whether the layer was created on demand and has no app or image installed, even if an image is being fetched. */
  isEmpty(): boolean
  /** No replacement is in progress or about to start, so no permit belongs to this layer. */
  idle(): boolean
  holdsPermit(): boolean
  /** How many hosts the current rollout has updated. Undefined unless it is rolling forward and includes this host. */
  updatedHosts(): number | undefined
  /** Whether the layer has finished its replacement and only has to release its permit. */
  isReleasing(): boolean
  /** Whether the layer is switching images in a way that may reboot the host. */
  isRebooting(): boolean
  /**
   * Whether the layer still holds a permit only because the host is offline, and so cannot verify the new image's
   * health or reach the voters. The layer gives up such a permit for a newer plan with `coordination: local`.
   */
  awaitsContact(): boolean
  /**
   * Returns the pending update if the layer has unpacked the plan's image and waits only for the pre-deploy command.
   */
  awaitsPreDeploy(): ({ generation: number; image: Digest } & SharedLayerState['position']) | undefined
  /** The image being staged, which must not be garbage-collected. */
  wanted(): Digest | null
}

export function createLayerView(
  init: LayerInit,
  shared: Readonly<SharedLayerState>,
  {
    machine,
    staging,
    progress,
  }: { machine: Pick<Replacement, 'view'>; staging: LayerStaging; progress: LayerProgress },
): LayerView {
  const { layer, driver, images } = init
  // Report a missing image only if it is still wanted, because a fetch continues after its rollout has ended.
  const missingImage = (): MissingImage | undefined => staging.missing(machine.view().wanted)
  const isEmpty = (): boolean => {
    const { fromRelease, undeployed } = driver.settings()
    return (fromRelease || init.isBuiltIn === true) && (undeployed || driver.current().digest === undefined)
  }
  return {
    name: layer,
    status() {
      const digest = driver.current().digest ?? null
      const data = driver.data?.report()
      const snapshots = init.appData?.statuses().get(layer)
      const { changed, completed } = driver.settings()
      return {
        layer,
        digest,
        state: shared.state,
        progress: staging.progress(),
        health: driver.health().health,
        version: digest === null ? null : images.labelOf(digest),
        ...(driver.surge === undefined ? {} : { surges: true }),
        ...(init.lockMode === 'system' ? { wholeHost: true } : {}),
        ...(driver.system?.isRestorable === true ? { restorable: true } : {}),
        ...(changed ? { settingsChanged: true } : {}),
        ...(data === undefined ? {} : { data }),
        ...(snapshots && { snapshots }),
        ...(completed && { completed }),
      }
    },
    progress: () => ({ plan: shared.plan?.id ?? null, progress: progress.report(missingImage()) }),
    previous() {
      const { previous: digest } = driver.current()
      return digest === undefined ? null : { digest, version: images.labelOf(digest) }
    },
    isEmpty,
    isGone: () => isEmpty() && machine.view().stage === 'idle',
    // The built-in agent layer is fleetd itself. It is healthy even without an image, because the fleetd from the
    // system package then runs.
    health: () =>
      init.isBuiltIn === true && driver.current().digest === undefined
        ? { health: 'passing', reason: 'fleetd is running from its installed package' }
        : driver.health(),
    failingService() {
      const service = driver.settings().services.find(({ health }) => health === 'failing')
      return service && `its service ${service.name} fails its own checks: ${service.reason}`
    },
    warnings: async () => [...((await driver.warnings?.()) ?? []), ...(init.appData?.problems(layer) ?? [])],
    dataLoss: async () => driver.data?.loss(),
    idle: () => machine.view().needsNoPermit,
    holdsPermit: () => machine.view().token !== null,
    updatedHosts() {
      const { value, plan, planOf } = shared
      if (value === undefined || plan === undefined || rosterIndex(plan.body, init.node) < 0) return undefined
      const app = appState(value, layer, planOf)
      return isForward(app.phase) && !app.local ? countSettled(app).ok : undefined
    },
    isReleasing: () => machine.view().stage === 'releasing',
    isRebooting: () => machine.view().isRebooting,
    awaitsContact: () => machine.view().awaitsContact,
    awaitsPreDeploy() {
      const { awaitsPreDeploy: generation, wanted: image } = machine.view()
      return generation === undefined || image === null ? undefined : { generation, image, ...shared.position }
    },
    explain() {
      const now = progress.report(missingImage()).problem ?? machine.view().waitingFor
      const left = driver.system?.fellBackFrom()
      return left === undefined || left === driver.current().digest
        ? now
        : `the host last booted its fallback system instead of ${images.labelOf(left) ?? shortNameOf(left)}; ${now}`
    },
    missingImage,
    wanted() {
      const { wanted } = machine.view()
      return wanted === INSTALLED_SYSTEM ? null : wanted
    },
  }
}
