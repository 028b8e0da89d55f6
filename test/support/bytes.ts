import { sha256 } from '../../protocol/index.ts'

/** Incompressible bytes seeded by a name. With random bytes, chunk boundaries and transfer sizes would vary. */
export const bytesNamed = (name: string, length: number): Buffer =>
  Buffer.concat(
    Array.from({ length: Math.ceil(length / 32) }, (_, at) => Buffer.from(sha256(Buffer.from(`${name} ${at}`)), 'hex')),
  ).subarray(0, length)
