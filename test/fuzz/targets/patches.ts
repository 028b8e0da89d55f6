import { OPEN, READ } from '../../../daemon/images/patches/wire.ts'
import { applyIndexDelta, encodeIndexDelta, INDEX_ENTRY_BYTES, sha256 } from '../../../protocol/index.ts'
import { applyImagePatch, decodeWindow, encodeWindow, makePatch, type VerifiedChunk } from '../../../rollout/index.ts'
import { Broken, HOSTILE, type Target } from '../target.ts'

const { signal } = new AbortController()
const CONTENT = ['old', 'same', 'new'].map(word =>
  Buffer.from(`${'a line that every version has\n'.repeat(20)}${word}`),
)
const REFS = CONTENT.map(bytes => ({ digest: sha256(bytes), length: bytes.byteLength }))
const PAIR = { base: REFS.slice(0, 2), image: REFS.slice(1) }
const store = {
  has: () => true,
  read: async (digest: string) => CONTENT[REFS.findIndex(ref => ref.digest === digest)],
}

const windows: Uint8Array[] = []
await makePatch(store, PAIR, { similarOnly: false, signal, emit: async each => windows.push(encodeWindow(each)) > 0 })

/** Fuzzes decoding and applying one window (segment) of an image patch, as received from a peer or a bundle. */
export const patchWindow: Target = {
  name: 'patch-window',
  maxBytes: 64 * 1024,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [...HOSTILE.filter(input => input.byteLength < 64 * 1024), ...windows],
  async run(input) {
    const kept: VerifiedChunk[] = []
    async function* one() {
      yield decodeWindow(input)
    }
    await applyImagePatch(store, PAIR, one(), { signal, keep: async chunks => void kept.push(...chunks) })
    return kept
  },
  verify(kept: VerifiedChunk[]) {
    if (kept.some(({ digest, bytes }) => sha256(bytes) !== digest)) throw new Broken('a wrong chunk was kept')
  },
}

const MESSAGES = [OPEN.request, OPEN.response, READ.request, READ.response]

/** Fuzzes the decoders of patch transfer messages. The input's first byte selects the message type. */
export const patchMessage: Target = {
  name: 'patch-message',
  maxBytes: 600 * 1024,
  refusals: ['corrupt', 'too-large'],
  seeds: () =>
    [
      OPEN.request.encode({ image: REFS[0]!.digest, bases: [REFS[1]!.digest], scarce: true }),
      OPEN.response.encode({ base: REFS[1]!.digest, relays: [] }),
      READ.request.encode({ patch: 'a'.repeat(32), window: 1, offset: 0, length: 4_096 }),
      READ.response.encode({ size: 9, targets: [0, 1], bytes: new Uint8Array(9) }),
      ...HOSTILE.filter(input => input.byteLength < 512 * 1024),
    ].map((message, at) => Buffer.concat([Uint8Array.of(at), message])),
  run: input => MESSAGES[(input[0] ?? 0) % MESSAGES.length]!.decode(input.subarray(1)),
}

/** Fuzzes the decoding of a chunk index that is sent as a delta against another index. */
export const indexDelta: Target = {
  name: 'index-delta',
  maxBytes: 4 * 1024,
  refusals: ['corrupt'],
  seeds: () => [encodeIndexDelta(PAIR.image, PAIR.base), Buffer.alloc(8, 0xff), Buffer.alloc(8)],
  run: input => applyIndexDelta(input, PAIR.base, PAIR.image.length),
  verify(index: Uint8Array) {
    if (index.byteLength !== PAIR.image.length * INDEX_ENTRY_BYTES) throw new Broken('the index has another length')
  },
}
