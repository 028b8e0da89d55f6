import type { Readable } from 'node:stream'
import { FleetError, UPLOAD_LIMITS } from '../../../protocol/index.ts'

// Bodies of at least this size are read into pooled buffers (see `recycleBody`). A new buffer for each upload batch
// would cause full garbage collections that cost more than hashing and storing the batch.

const MIN_POOLED_BYTES = UPLOAD_LIMITS.batchBytes / 4

/** The pool of free buffers. References are weak, so that an idle daemon releases the memory. */
const spare: WeakRef<ArrayBufferLike>[] = []
const lent = new WeakSet<ArrayBufferLike>()

/** Reads a request's body. `announced` is its Content-Length, if it has one. */
export async function readBinaryBody(payload: Readable, announced: string | undefined, limit: number): Promise<Buffer> {
  const tooLarge = (): FleetError => new FleetError('too-large', 'the request body is too large')
  const capacity = announced === undefined ? limit : Number(announced)
  if (!(capacity <= limit)) throw tooLarge()
  const memory = allocate(capacity)
  let filled = 0
  await new Promise<void>((resolve, reject) => {
    const onData = (piece: Buffer): void => {
      if (filled + piece.byteLength <= capacity) filled += piece.copy(memory, filled)
      else {
        payload.off('data', onData)
        reject(tooLarge())
      }
    }
    const onError = (cause: Error): void =>
      reject(new FleetError('bad-input', `the request body is incomplete: ${cause.message}`, { cause }))
    payload.on('data', onData).once('end', resolve).once('error', onError)
  })
  return memory.subarray(0, filled)
}

/** Lets a later request use the memory of this body. Nothing may read the body afterwards. */
export function recycleBody({ buffer }: Uint8Array): void {
  if (lent.delete(buffer)) spare.push(new WeakRef(buffer))
}

function allocate(bytes: number): Buffer {
  if (bytes < MIN_POOLED_BYTES || bytes > UPLOAD_LIMITS.batchBytes) return Buffer.allocUnsafeSlow(bytes)
  let memory: ArrayBufferLike | undefined
  while (memory === undefined && spare.length > 0) memory = spare.pop()!.deref()
  memory ??= Buffer.allocUnsafeSlow(UPLOAD_LIMITS.batchBytes).buffer
  lent.add(memory)
  return Buffer.from(memory)
}
