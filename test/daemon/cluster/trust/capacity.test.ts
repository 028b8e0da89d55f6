import { randomBytes } from 'node:crypto'
import { expect, test } from 'vitest'
import {
  assertRoomForPolicy,
  assertRoomForRevocation,
  MAX_CHAIN,
  MAX_REVOCATIONS,
} from '../../../../daemon/cluster/trust/capacity.ts'
import type { NodeId } from '../../../../protocol/index.ts'
import { fleet, keys, nextPolicy } from '../../../protocol/fleet.ts'

const [publisher] = keys(1).map(({ publicKey }) => publicKey)
const home = fleet(undefined, { publishers: [publisher!] })
const next = (publishers: readonly (typeof publisher)[]) =>
  nextPolicy(home, home.first, [home.operator], [home.operator], { publishers: publishers.map(key => key!) })
const withChain = (length: number, bytes = () => home.first.bytes) => ({
  policy: home.authority.policy,
  chain: Array.from({ length }, () => ({ ...home.first, bytes: bytes() })),
})

test.each([
  ['many', withChain(MAX_CHAIN.policies)],
  ['large', withChain(240, () => new Uint8Array(64_000))],
  ['varied', withChain(4, () => randomBytes(60_000))],
])(
  'when past policies are too %s to fit in an invite, accepts a new one only if it removes a key',
  async (_, authority) => {
    await expect(assertRoomForPolicy(authority, next([publisher]))).rejects.toThrow(
      /Only policies that remove a key are still accepted/,
    )
    await expect(assertRoomForPolicy(authority, next([]))).resolves.toBeUndefined()
  },
)

test('accepts a new policy when the policy history is one short of its maximum length', async () => {
  await expect(assertRoomForPolicy(withChain(MAX_CHAIN.policies - 1), next([publisher]))).resolves.toBeUndefined()
})

test('when the revocation list is full, accepts a revocation only for a node that is already on it', () => {
  const revoked = new Map(Array.from({ length: MAX_REVOCATIONS }, (_, at) => [`${at}` as NodeId, undefined as never]))
  expect(() => assertRoomForRevocation({ revoked }, 'new' as NodeId)).toThrow(/16000 revocations/)
  expect(() => assertRoomForRevocation({ revoked }, '0' as NodeId)).not.toThrow()
  revoked.delete('0' as NodeId)
  expect(() => assertRoomForRevocation({ revoked }, 'new' as NodeId)).not.toThrow()
})
