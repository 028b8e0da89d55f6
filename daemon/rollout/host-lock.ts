/**
 * The layers of a host share its permit, which names the host and not the layer: one of them at a time asks for it or is bound to it. Two that went
 * by one permit would leave the second out of service with none when the first gives it back.
 */
/** Takes the turn in place of a layer while the host is drained as a whole. No layer can be called so. */
export const HOST = ''
/** Takes it while the host may restart at any moment. No layer can be called so either. */
export const RESTART = ' '

const REASONS = new Map([
  [HOST, 'the host is drained'],
  [RESTART, 'the host restarts'],
])

export interface Turns {
  /** Undefined: the turn is this layer's, until `end`. Otherwise whose it is, in a sentence. */
  take(layer: string): string | undefined
  /** This layer was bound when the daemon started, and has the turn whatever the others do. */
  resume(layer: string): void
  end(layer: string): void
  /** What the host may be out of service for, in a sentence; undefined while nobody has the turn. */
  reason(): string | undefined
}

export function createTurns(): Turns {
  const held = new Set<string>()
  const reasonOf = (holder: string): string => REASONS.get(holder) ?? `layer ${holder} of this host is replaced first`
  return {
    take(layer) {
      for (const other of held) if (other !== layer) return reasonOf(other)
      held.add(layer)
      return undefined
    },
    reason: () => [...held].map(reasonOf)[0],
    resume: layer => void held.add(layer),
    end: layer => void held.delete(layer),
  }
}
