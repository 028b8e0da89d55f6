import { expect, onTestFinished, test } from 'vitest'
import { encodeProposal, encodeRequest } from '../../../rollout/index.ts'
import { soon } from '../network/support.ts'
import { ledgerPeers } from './peers.ts'

test.each([
  ['ledger', encodeRequest({ type: 'read', group: 'made-up', epoch: 1 })],
  ['ledger-propose', encodeProposal('made-up', null)],
])('a %s request for an unknown group is refused, and allocates nothing', async (service, body) => {
  const peers = ledgerPeers()
  onTestFinished(() => peers.stop())
  const [voter, member] = [await peers.start(0), await peers.start(1)]
  await expect(member.network.request(voter.id, service, body, { signal: soon() })).rejects.toThrow(/unknown group/)
  expect(voter.groups.has('made-up')).toBe(false)
})
