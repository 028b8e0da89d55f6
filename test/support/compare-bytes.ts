import { expect } from 'vitest'

// Speeds up toEqual for equal byte arrays. By default, it treats each byte as an object property, which takes seconds
// for a large array. Arrays that differ still get the default comparison.
expect.addEqualityTesters([
  (a, b) =>
    (a instanceof Uint8Array &&
      b instanceof Uint8Array &&
      a.constructor === b.constructor &&
      Buffer.compare(a, b) === 0) ||
    undefined,
])
