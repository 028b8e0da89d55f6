import { expect, test, vi } from 'vitest'
import { createConsents } from '../../../../daemon/rollout/layer/consents.ts'
import { sha256 } from '../../../../protocol/index.ts'
import { at, HOUR, NOW, policy } from '../../../protocol/fleet.ts'

test('when two plans race to use one operator consent to update a protected host, the first gets it', async () => {
  const node = {
    trust: { authority: () => ({ policy: policy([], { groups: { db: { protected: true, genesisVoters: [] } } }) }) },
    labels: () => ({ group: 'db' }),
    dataDir: { readFile: async () => undefined, writeDurably: async () => undefined },
    audit: { note: vi.fn() },
    latest: () => NOW,
  }
  const consents = await createConsents(node as never, 'db-1', vi.fn())
  await consents.give(at(HOUR), '', 'operator')
  const [first, second] = [sha256(Buffer.from('first')), sha256(Buffer.from('second'))]
  await Promise.all([consents.use(first), consents.use(second)])
  expect(consents.current()?.plan).toBe(first)
})
