import type { Digest } from '../../../protocol/index.ts'
import type { DriftMonitor, MonitoredLayer } from '../../host/drift/index.ts'
import type { EvidenceStore } from '../../host/evidence/index.ts'
import { type Secrets, withoutSecrets } from '../../host/secrets/index.ts'

/** How long to wait for peers to copy a slot's evidence. After that, the slot is overwritten even without a copy. */
const REPLICATION_TIMEOUT_MS = 20_000

/**
 * Saves diagnostic data (health, recent output, changed files) from a layer's installed image before it is overwritten.
 */
export interface LayerEvidence {
  /**
   * Collects diagnostic data. Pass `image` if the data concerns an image that the layer no longer runs. Never rejects,
   * and returns early if the signal aborts.
   */
  collect(cause: 'marked' | 'failed' | 'replaced', reason: string, signal: AbortSignal, image?: Digest): Promise<void>
  /** Resolves when peers have copies of all evidence, or after a timeout. */
  replicated(): Promise<void>
}

export interface EvidenceSources {
  readonly drift: DriftMonitor
  readonly evidence: EvidenceStore
  readonly secrets: Pick<Secrets, 'redact'>
}

export function createLayerEvidence(
  { drift, evidence, secrets }: EvidenceSources,
  layer: MonitoredLayer,
  labelOf: (image: Digest) => string | null,
): LayerEvidence {
  return {
    async collect(cause, reason, signal, image) {
      const found = await drift.evidence(layer, cause, reason, signal, image && { image, version: labelOf(image) })
      if (found !== undefined) await evidence.keep(withoutSecrets(found, secrets.redact))
    },
    replicated: () => evidence.copied(REPLICATION_TIMEOUT_MS),
  }
}
