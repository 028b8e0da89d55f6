import { expect, onTestFinished, test, vi } from 'vitest'
import { invitePeers } from '../../../../daemon/cluster/invites/legacy/ring.ts'
import { encode, generateKeyPair, type NodeId } from '../../../../protocol/index.ts'
import { refusal } from '../../../protocol/fleet.ts'
import { host, link, newcomer, revocationOf, token } from './support.ts'

test('a member two hops away learns when an invite is used or revoked', async () => {
  const [a, b, c] = [await host(), await host(), await host()]
  link(a, b)
  link(b, c)
  const [leaked, once] = [token(), token({ once: true })]
  await a.invites.submit('revocation', revocationOf(leaked).bytes)
  a.answer(newcomer(once))
  await expect.poll(async () => (await c.invites.list()).length).toBe(2)
  expect([leaked, once].map(each => c.answer(newcomer(each)))).toEqual(['invite-revoked', 'invite-used'])
})

test('tells peers about uses of a reusable invite in batches, but at once when the invite is revoked', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const [a, b, shared] = [await host(), await host(), token()]
  link(a, b)
  await vi.advanceTimersByTimeAsync(60_000)
  const admitAndCount = async (waitMs: number) => {
    a.answer(newcomer(shared))
    await vi.advanceTimersByTimeAsync(waitMs)
    return (await b.entry(shared))?.hosts.length
  }
  expect([await admitAndCount(1), await admitAndCount(1), await admitAndCount(30_000)]).toEqual([1, 1, 3])
  const last = newcomer(shared)
  a.answer(last)
  await a.invites.submit('revocation', revocationOf(shared).bytes)
  await vi.advanceTimersByTimeAsync(1)
  expect([b.answer(last), b.answer(newcomer(shared))]).toEqual(['admitted', 'invite-revoked'])
})

test('during a partition, a one-time invite can be used once on each side', async () => {
  const [a, b, once] = [await host(), await host(), token({ once: true })]
  expect([a, b, a, b].map(side => side.answer(newcomer(once))).join()).toBe('admitted,admitted,invite-used,invite-used')
  link(a, b)
  await expect
    .poll(async () => [(await a.entry(once))?.hosts.length, (await b.entry(once))?.hosts.length])
    .toEqual([2, 2])
})

test('syncs an invite list that is too large for one reply', async () => {
  const [a, b] = [await host(), await host()]
  await Promise.all(Array.from({ length: 150 }, () => a.invites.submit('invite', token().invite.bytes)))
  link(a, b)
  await expect.poll(async () => (await b.invites.list()).length, { timeout: 20_000 }).toBe(150)
})

test('retries sending and saving a revocation after network and disk failures', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const [a, b, leaked] = [await host(), await host(), token()]
  a.state.links.push(b.trust.self)
  Object.assign(a.state, { failingRequests: 1, isDiskFull: true })
  await expect(a.invites.submit('revocation', revocationOf(leaked).bytes)).rejects.toEqual(refusal('no-space'))
  expect(await b.entry(leaked)).toBeUndefined()
  a.state.isDiskFull = false
  await vi.advanceTimersByTimeAsync(60_000)
  for (const member of [b, await host(token(), a.disk)]) expect(member.answer(newcomer(leaked))).toBe('invite-revoked')
})

test.each<[string, (bytes: Uint8Array) => Uint8Array]>([
  ['emptied', () => new Uint8Array()],
  ['cut short', bytes => bytes.slice(0, -9)],
  ['changed', bytes => bytes.map((byte, index) => (index === bytes.length - 9 ? byte ^ 1 : byte))],
])('reports an invites file that was %s, and restores its content from a peer', async (_, damage) => {
  const [a, leaked] = [await host(), token()]
  await a.invites.submit('revocation', revocationOf(leaked).bytes)
  const b = await host(token(), new Map([['invites', damage(a.disk.get('invites')!)]]))
  expect(b.state.log.join()).toContain('state/invites')
  link(a, b)
  await expect.poll(async () => (await b.entry(leaked))?.state).toBe('revoked')
})

test('ignores wrongly signed statements from a peer', async () => {
  const [a, once, stranger] = [await host(), token({ once: true }), generateKeyPair()]
  const push = (body: unknown) => a.services.get('invites-push')!(a.trust.self, encode(body), AbortSignal.abort())
  await push([
    ['use', newcomer({ ...once, key: stranger })[1]],
    ['revocation', revocationOf(once, stranger).bytes],
    ['invite', token({}, undefined, stranger).invite.bytes],
  ])
  expect(await a.invites.list()).toEqual([])
  expect(() => push({ not: 'a list' })).toThrow(/malformed/)
})

test("syncs invites with non-neighbours if the node's direct neighbours run fleetd 0.1", () => {
  const ids = (text: string) => [...text] as NodeId[]
  const members = (old: string) =>
    ids('abcdef').map(id => ({ id, status: 'alive' as const, features: old.includes(id) ? [] : ['invites'] }))
  expect(invitePeers('e' as NodeId, ids('df'), members(''))).toEqual(ids('df'))
  expect(invitePeers('e' as NodeId, ids('df'), members('df'))).toEqual(ids('ac'))
})
