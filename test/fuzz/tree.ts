import { Packr } from 'msgpackr'
import { assertPlain } from '../../protocol/codec/msgpack-guard.ts'

/**
 * A decoded msgpack value that the fuzzer can mutate. Uses Map so that keys of any name or type are preserved, and
 * bigint so that large integers keep their precision.
 */
export type Tree = null | boolean | number | bigint | string | Uint8Array | Tree[] | Map<Tree, Tree>

const packr = new Packr({ useRecords: false, mapsAsObjects: false, int64AsType: 'bigint' } as ConstructorParameters<
  typeof Packr
>[0])

/** Decodes msgpack into a Tree, or returns undefined if the bytes are invalid. */
export function parse(bytes: Uint8Array): Tree | undefined {
  try {
    assertPlain(bytes)
    return packr.decode(Uint8Array.from(bytes)) as Tree
  } catch {
    return undefined
  }
}

export const print = (tree: Tree): Uint8Array => Uint8Array.from(packr.encode(tree))
