import { expect, test } from 'vitest'
import { createHostLock } from '../../../../daemon/rollout/host-lock.ts'
import { giveUpPermit } from '../../../../daemon/rollout/maintenance/give-up-permit.ts'

test('a leaving host releases its permits even if it never received the replies that granted them', async () => {
  const waiting = { name: 'web', leave() {}, idle: () => true, holdsPermit: () => false, wanted: () => 'image' }
  const permits = [
    { token: 1, node: 'self', kind: 'replace', app: 'web' },
    { token: 2, node: 'other', kind: 'replace', app: 'web' },
    { token: 3, node: 'self', kind: 'renew', app: 'worker' },
  ]
  const released: number[] = []
  const ledger = { read: async () => ({ permits }), propose: async ({ token }) => released.push(token) }
  const drains = { leave: async () => undefined }
  const context = { network: { self: 'self' }, now: Date.now }
  await giveUpPermit(context as never, { layers: [waiting], drains, hostLock: createHostLock(), ledger } as never)
  expect(released).toEqual([1, 3])
})
