import { expect, test, vi } from 'vitest'
import { createAppPeers } from '../../../../daemon/rollout/apps/index.ts'
import { encode, FleetError, seededRandom } from '../../../../protocol/index.ts'
import { NODES } from '../../../rollout/ledger/fixtures.ts'

const [self, peer] = NODES
const VERDICT = { problem: null, hasLayer: true, notes: [] }

/** Sends a preflight request to a fake peer that throws each error in `failures` in turn and then answers normally. */
function preflightAfter(...failures: FleetError[]) {
  const request = async () => {
    if (failures.length > 0) throw failures.shift()
    return encode(VERDICT)
  }
  const peers = createAppPeers({ network: { self, serve() {}, request } } as never)
  return peers.preflight(peer!, { layer: 'shop' } as never, new AbortController().signal)
}

const closed = () => new FleetError('unavailable', 'the peer closed the connection before it answered')

test('retries a preflight request when the peer closes the connection', async () => {
  expect(await preflightAfter(closed())).toEqual(VERDICT)
})

test('retries a preflight request only once', async () => {
  await expect(preflightAfter(closed(), closed())).rejects.toMatchObject({ code: 'unavailable' })
})

test('does not retry a preflight request that the peer rejects', async () => {
  await expect(preflightAfter(new FleetError('corrupt', 'invalid message'))).rejects.toMatchObject({ code: 'corrupt' })
})

test('a metered host fetches the health reports when it looks for a manifest', async () => {
  const refreshMembers = vi.fn()
  const init = { network: { self, serve() {} }, store: { image() {} }, members: () => [], random: seededRandom(1) }
  const peers = createAppPeers({ ...init, refreshMembers } as never)
  expect(await peers.manifest('a'.repeat(64) as never, new AbortController().signal)).toBeUndefined()
  expect(refreshMembers).toHaveBeenCalledOnce()
})
