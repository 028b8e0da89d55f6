import { type ChunkRef, encodeIndex, type Manifest, sha256 } from '../../protocol/index.ts'

/** A default manifest for these chunks, with the overrides in `change`. */
export function manifestOf(index: readonly ChunkRef[], change: Partial<Manifest> = {}): Manifest {
  return {
    format: 1,
    name: 'shop',
    version: 'v1',
    kind: 'file',
    size: index.reduce((sum, { length }) => sum + length, 0),
    chunks: index.length,
    index: sha256(encodeIndex(index)),
    labels: {},
    provenance: {},
    requires: {},
    barrier: false,
    reversible: true,
    ...change,
  }
}
