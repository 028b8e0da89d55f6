import type { NodeId } from '../../protocol/index.ts'
import { isHostPermit, isLocalToken, isPerApp, type LedgerValue, type Permit } from '../../rollout/index.ts'

/** The name under which a drain of the whole host holds the lock. No layer can have this name. */
export const HOST = ''
/** The name under which the lock is held while the host may reboot at any moment. No layer can have this name. */
export const RESTART = ' '

const REASONS = new Map([
  [HOST, 'the host is drained'],
  [RESTART, 'the host is rebooting'],
])

/** How a layer holds the host lock. `system` is like `exclusive`, but also takes the other layers out of service. */
export type LockMode = 'shared' | 'exclusive' | 'system'

/**
 * Coordinates the layers of one host. Layers with per-app permits share the lock. A layer with a whole-host permit
 * needs the lock exclusively: if two layers used that permit, one could release the permit while the other was still
 * out of service.
 */
export interface HostLock {
  /**
   * Takes the lock and holds it until `end` is called. If a conflicting holder exists, returns a description of that
   * holder instead.
   */
  take(layer: string, mode?: LockMode): string | undefined
  /** Takes the lock unconditionally, for a holder that already has a permit, as after a restart. */
  resume(layer: string, mode?: LockMode): void
  end(layer: string): void
  isHeldBy(layer: string): boolean
  /** Whether this layer must stay out of service because of a drain, a reboot or an update of the system layer. */
  keepsDown(layer: string): boolean
  /** Describes what holds the lock (a drain, a reboot or a layer's update). Undefined while the lock is free. */
  reason(): string | undefined
}

export function createHostLock(): HostLock {
  const held = new Map<string, LockMode>()
  const reasonOf = (holder: string): string => REASONS.get(holder) ?? `layer ${holder} of this host is being replaced`
  return {
    take(layer, mode = 'exclusive') {
      for (const [other, its] of held)
        if (other !== layer && (mode !== 'shared' || its !== 'shared')) return reasonOf(other)
      held.set(layer, mode)
      return undefined
    },
    reason: () => [...held.keys()].map(reasonOf)[0],
    isHeldBy: layer => held.has(layer),
    keepsDown: layer => [...held].some(([other, mode]) => REASONS.has(other) || (other !== layer && mode === 'system')),
    resume: (layer, mode = 'exclusive') => void held.set(layer, mode),
    end: layer => void held.delete(layer),
  }
}

/**
 * Returns the mode in which a layer must take the host lock before requesting a permit. It is `shared` only if the last
 * known ledger value shows that this host's permits are per app.
 */
export const lockModeFor = (value: LedgerValue | undefined, node: NodeId): LockMode =>
  value !== undefined &&
  (isPerApp(value) || isLocalToken(value.nextToken)) &&
  !value.permits.some(permit => permit.node === node && permit.app === undefined)
    ? 'shared'
    : 'exclusive'

/**
 * Finds the permit that a layer may use. `mode` is how the layer held the host lock when it requested a permit. In
 * `shared` mode the layer may use only its own app's permit, not a whole-host one.
 */
export const permitOfLayer = (
  { permits }: LedgerValue,
  node: NodeId,
  layer: string,
  mode: LockMode,
): Permit | undefined =>
  permits.find(
    permit =>
      permit.node === node &&
      (permit.app === undefined ? mode !== 'shared' && !isHostPermit(permit) : permit.app === layer),
  )
