import type { NodeId } from '../../protocol/index.ts'
import { capabilitiesOfLedger, isHostPermit, isLocalToken, type LedgerValue, type Permit } from '../../rollout/index.ts'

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
   * holder instead. A layer that follows a local ledger (`isLocal`) does not wait for another to release its permit,
   * which can take as long as the host is offline.
   */
  take(layer: string, mode?: LockMode, isLocal?: boolean): string | undefined
  /** Records that a holder is back in service, and only has to release its permit. */
  markReleasing(layer: string): void
  /** Sets the function to call when `layer` keeps the lock from a layer that follows a local ledger. */
  whenWanted(layer: string, listener: () => void): void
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
  const releasing = new Set<string>()
  const listeners = new Map<string, () => void>()
  const reasonOf = (holder: string): string => REASONS.get(holder) ?? `layer ${holder} of this host is being replaced`
  return {
    take(layer, mode = 'exclusive', isLocal = false) {
      for (const [other, its] of held) {
        if (other === layer || (isLocal && releasing.has(other))) continue
        if (mode === 'shared' && its === 'shared') continue
        if (isLocal) listeners.get(other)?.()
        return reasonOf(other)
      }
      held.set(layer, mode)
      releasing.delete(layer)
      return undefined
    },
    whenWanted: (layer, listener) => void listeners.set(layer, listener),
    markReleasing: layer => void releasing.add(layer),
    reason: () => [...held.keys()].map(reasonOf)[0],
    isHeldBy: layer => held.has(layer),
    keepsDown: layer => [...held].some(([other, mode]) => REASONS.has(other) || (other !== layer && mode === 'system')),
    resume: (layer, mode = 'exclusive') => void held.set(layer, mode),
    end(layer) {
      held.delete(layer)
      releasing.delete(layer)
    },
  }
}

/**
 * Returns the mode in which a layer must take the host lock before requesting a permit. It is `shared` only if the last
 * known ledger value shows that this host's permits are per app.
 */
export const lockModeFor = (value: LedgerValue | undefined, node: NodeId): LockMode =>
  value !== undefined &&
  (capabilitiesOfLedger(value).perAppRollouts || isLocalToken(value.nextToken)) &&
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
