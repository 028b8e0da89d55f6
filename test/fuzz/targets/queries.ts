import { type Batch, decodeBatch, encodeBatch, MAX_BATCH } from '../../../daemon/cluster/queries/wire.ts'
import { encode, LIMITS, sha256 } from '../../../protocol/index.ts'
import { assertSame, HOSTILE, nils, type Target } from '../target.ts'

const query = sha256(Buffer.from('query'))

/** Fuzzes the decoder of the batched responses that a neighbour relays towards a query's originator. */
export const answerBatch: Target = {
  name: 'answer-batch',
  maxBytes: LIMITS.rpcMessage + 64,
  refusals: ['corrupt', 'too-large'],
  seeds: () => [
    ...HOSTILE,
    ...[0, 1, MAX_BATCH, MAX_BATCH + 1].map(count =>
      encodeBatch({ query, answers: new Array(count).fill(Uint8Array.of(1)) }),
    ),
    encode([query, nils(500_000)]),
  ],
  run: decodeBatch,
  verify: (batch: Batch) => assertSame('a batch', batch, decodeBatch(encodeBatch(batch))),
}
