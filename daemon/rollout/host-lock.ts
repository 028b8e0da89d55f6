/** The lock holder while the whole host is drained. No layer can have this name. */
export const HOST = ''
/** The lock holder while the host may reboot at any moment. No layer can have this name. */
export const RESTART = ' '

const REASONS = new Map([
  [HOST, 'the host is drained'],
  [RESTART, 'the host restarts'],
])

/**
 * A permit names a host, not a layer, so only one layer at a time may request or use it. If two shared it, the first
 * could release it while the second was still out of service.
 */
export interface HostLock {
  /** Takes the lock until `end`. If another holder has it, returns a description of that holder instead. */
  take(layer: string): string | undefined
  /** Takes the lock unconditionally, for a holder that already has a permit, as after a restart. */
  resume(layer: string): void
  end(layer: string): void
  isHeldBy(layer: string): boolean
  /** Why the host may be out of service; undefined while the lock is free. */
  reason(): string | undefined
}

export function createHostLock(): HostLock {
  const held = new Set<string>()
  const reasonOf = (holder: string): string => REASONS.get(holder) ?? `layer ${holder} of this host is replaced first`
  return {
    take(layer) {
      for (const other of held) if (other !== layer) return reasonOf(other)
      held.add(layer)
      return undefined
    },
    reason: () => [...held].map(reasonOf)[0],
    isHeldBy: layer => held.has(layer),
    resume: layer => void held.add(layer),
    end: layer => void held.delete(layer),
  }
}
