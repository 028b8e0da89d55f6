import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Address } from '../../../../protocol/index.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { type Libp2pMember, libp2pMember } from '../fixtures.ts'
import { soon } from '../support.ts'

const NEVER = new AbortController().signal

/** Starts a member and a node that will dial it. `refusals` collects what that node would tell its operator. */
async function pair(): Promise<{ member: Libp2pMember; joiner: Libp2pMember; refusals: string[] }> {
  const [member, joiner] = [await libp2pMember('fleet'), await libp2pMember('fleet')]
  onTestFinished(async () => void (await Promise.all([member.network.stop(), joiner.network.stop()])))
  const refusals: string[] = []
  Object.assign(joiner.admission, { refusedBy: (_peer: string, reason: string) => void refusals.push(reason) })
  return { member, joiner, refusals }
}

/** Returns an address of `member` that delivers nothing more from it once it has judged a certificate. */
async function stallingAddress(member: Libp2pMember): Promise<{ address: Address; closed: Promise<unknown> }> {
  const judge = vi.spyOn(member.admission, 'judge')
  const server = createServer(client => {
    const upstream = connect(Number(member.addresses[0]!.split('/')[4]), '127.0.0.1')
    client.pipe(upstream)
    upstream.on('data', data => judge.mock.calls.length === 0 && client.write(data))
    for (const socket of [client, upstream]) socket.on('error', () => {})
    client.on('close', () => {
      upstream.destroy()
      server.close()
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const { port } = server.address() as AddressInfo
  return { address: `/ip4/127.0.0.1/tcp/${port}` as Address, closed: once(server, 'close') }
}

test('a slow handshake that loses to another address of the member is not reported as a refusal', async () => {
  const { member, joiner, refusals } = await pair()
  const { address, closed } = await stallingAddress(member)
  expect(await joiner.network.connect(member.id, [address, ...member.addresses], soon())).toBe(member.id)
  await closed
  expect(refusals).toEqual([])
})

test('a handshake that times out is not reported as a refusal', async () => {
  speedUpTime()
  const { member, joiner, refusals } = await pair()
  const { address, closed } = await stallingAddress(member)
  await expect(joiner.network.connect(member.id, [address], NEVER)).rejects.toMatchObject({ failure: 'timeout' })
  await closed
  expect(member.admission.judge).toHaveBeenCalled()
  expect(refusals).toEqual([])
})

test('a member that hangs up after reading the certificate, as fleetd 0.1 does, is reported as refusing', async () => {
  const { member, joiner, refusals } = await pair()
  member.admission.revoked.add(joiner.id)
  await expect(joiner.network.connect(member.id, member.addresses, soon())).rejects.toThrow()
  await expect.poll(() => refusals).toEqual(['unexplained'])
})
