/** Returns the array, or a longer copy if it has no element at `row`. */
export function grownTo<T extends Uint8Array | Uint16Array | Int32Array | Float64Array>(array: T, row: number): T {
  if (row < array.length) return array
  const longer = new (array.constructor as new (length: number) => T)(Math.max(64, Math.ceil((row + 1) * 1.25)))
  longer.set(array as never)
  return longer
}
