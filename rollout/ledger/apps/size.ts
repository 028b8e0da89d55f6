import { encode } from '../../../protocol/index.ts'
import type { AppLedger } from '../state/value.ts'

/** Caches the encoded size of each app and permit. Every action needs the total size but changes only a few items. */
const sizes = new WeakMap<object, number>()

/** Returns a list's msgpack size minus that of an empty list. The header grows from 1 byte to 3 at 16 items. */
function bytesOf(items: readonly object[]): number {
  let bytes = items.length < 16 ? 0 : 2
  for (const item of items) {
    let size = sizes.get(item)
    if (size === undefined) {
      size = encode(item).byteLength
      sizes.set(item, size)
    }
    bytes += size
  }
  return bytes
}

/** The exact length of the encoded value. */
export const encodedBytes = (ledger: AppLedger): number =>
  encode({ ...ledger, apps: [], permits: [] }).byteLength + bytesOf(ledger.apps) + bytesOf(ledger.permits)
