import { mkdir, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { type Digest, type Evidence, type NodeId, openEvidence, sha256 } from '../../../protocol/index.ts'
import { diskError, writeDurably } from '../../base/state/index.ts'

/**
 * Retention limits: the number of bundles per node, and the total size. Eviction starts with the oldest bundle of the
 * node that has the most.
 */
const RETENTION = { ofNode: 64, bytes: 64 * 1024 * 1024 }

export interface EvidenceBundle {
  readonly digest: Digest
  readonly bytes: number
  readonly evidence: Pick<Evidence, 'node' | 'name' | 'layer' | 'version' | 'at' | 'cause' | 'reason'>
}

/** Evidence bundles on this disk, from this node and from peers. Each file is named by its digest. */
export interface EvidenceBundles {
  list(): readonly EvidenceBundle[]
  has(digest: Digest): boolean
  /** Stores a bundle durably, and returns the bundles that were evicted to make room. Idempotent. */
  put(digest: Digest, bytes: Uint8Array, evidence: Evidence): Promise<readonly EvidenceBundle[]>
  /** Reads a bundle of diagnostic data. Returns undefined if it is missing or damaged. */
  get(digest: Digest): Promise<Uint8Array | undefined>
}

const NAME = /^([0-9a-f]{64})\.json$/

/** Opens the bundle store in `folder`. Damaged bundles are logged and left on disk. */
export async function openBundles(folder: string, log: Logger): Promise<EvidenceBundles> {
  const known = new Map<Digest, EvidenceBundle>()
  const pathOf = (digest: Digest): string => join(folder, `${digest}.json`)
  const summary = (digest: Digest, bytes: number, evidence: Evidence): EvidenceBundle => {
    const { node, name, layer, version, at, cause, reason } = evidence
    return { digest, bytes, evidence: { node, name, layer, version, at, cause, reason } }
  }
  try {
    await mkdir(folder, { recursive: true, mode: 0o700 })
    for (const file of await readdir(folder)) {
      const digest = NAME.exec(file)?.[1] as Digest | undefined
      if (digest === undefined) continue
      const bytes = await readFile(pathOf(digest))
      if (sha256(bytes) === digest) known.set(digest, summary(digest, bytes.byteLength, openEvidence(bytes)))
      else log.error({ digest }, `evidence ${digest.slice(0, 12)} is damaged; it stays on disk but will not be served`)
    }
  } catch (error) {
    throw diskError(error, folder)
  }

  const oldestOf = (node: NodeId): EvidenceBundle | undefined =>
    [...known.values()]
      .filter(({ evidence }) => evidence.node === node)
      .sort((a, b) => a.evidence.at - b.evidence.at)[0]
  const countOf = (node: NodeId): number => [...known.values()].filter(({ evidence }) => evidence.node === node).length
  /**
   * Picks the evidence bundle to evict, if any, after one from node `newcomer` is added. If that node has too many,
   * picks its oldest. Otherwise, if the store is too large, picks the oldest bundle of the node that has the most.
   */
  const victim = (newcomer: NodeId): EvidenceBundle | undefined => {
    if (countOf(newcomer) > RETENTION.ofNode) return oldestOf(newcomer)
    const total = [...known.values()].reduce((sum, { bytes }) => sum + bytes, 0)
    if (total <= RETENTION.bytes) return undefined
    const nodes = [...new Set([...known.values()].map(({ evidence }) => evidence.node))]
    const most = nodes.sort((a, b) => countOf(b) - countOf(a))[0]
    return most === undefined ? undefined : oldestOf(most)
  }

  return {
    list: () => [...known.values()],
    has: digest => known.has(digest),
    async put(digest, bytes, evidence) {
      if (known.has(digest)) return []
      await writeDurably(pathOf(digest), bytes)
      known.set(digest, summary(digest, bytes.byteLength, evidence))
      const gone: EvidenceBundle[] = []
      for (let going = victim(evidence.node); going !== undefined; going = victim(evidence.node)) {
        known.delete(going.digest)
        gone.push(going)
        await rm(pathOf(going.digest), { force: true })
      }
      return gone
    },
    async get(digest) {
      if (!known.has(digest)) return undefined
      const bytes = await readFile(pathOf(digest)).catch(() => undefined)
      return bytes !== undefined && sha256(bytes) === digest ? bytes : undefined
    },
  }
}
