import { encode } from '../../../protocol/index.ts'
import type { AppLedger } from '../value.ts'

/** Successive values share most of their apps and permits, and each step of a batch needs the size. */
const sizes = new WeakMap<object, number>()

/** What a list adds to an empty one in msgpack, whose header grows from 1 byte to 3 at 16 items. */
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
