import { expect, test, vi } from 'vitest'
import { createConsents } from '../../../../daemon/rollout/layer/consents.ts'
import { sha256 } from '../../../../protocol/index.ts'
import { at, HOUR, NOW, policy } from '../../../protocol/fleet.ts'

test('when two plans race to use one operator consent to update a protected host, the first gets it', async () => {
  const consents = await createConsents({
    name: 'db-1',
    policy: () => policy([], { groups: { db: { protected: true, genesisVoters: [] } } }),
    group: () => 'db',
    store: { readFile: async () => undefined, writeDurably: async () => undefined },
    onChange: vi.fn(),
    note: vi.fn(),
    now: () => NOW,
  })
  await consents.give(at(HOUR), '', 'operator')
  const [first, second] = [sha256(Buffer.from('first')), sha256(Buffer.from('second'))]
  await Promise.all([consents.use(first), consents.use(second)])
  expect(consents.current()?.plan).toBe(first)
})
