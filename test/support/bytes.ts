import { sha256 } from '../../protocol/index.ts'

/** Returns incompressible bytes derived from `name`, so that chunk boundaries and transfer sizes are reproducible. */
export const bytesNamed = (name: string, length: number): Buffer =>
  Buffer.concat(
    Array.from({ length: Math.ceil(length / 32) }, (_, at) => Buffer.from(sha256(Buffer.from(`${name} ${at}`)), 'hex')),
  ).subarray(0, length)
