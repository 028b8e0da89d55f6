import { expect, onTestFinished, test } from 'vitest'
import { FirstVoterRole } from '../../../../daemon/ledger/reconfiguration/first-voter.ts'
import {
  encode,
  HANDOVER,
  millis,
  type NodeId,
  REVOCATION,
  seededRandom,
  sign,
  withRevocation,
} from '../../../../protocol/index.ts'
import { quiet, soon } from '../../network/support.ts'
import { ledgerPeers, now, type Peer } from '../peers.ts'

type Member = Peer & { readonly firstVoterRole: FirstVoterRole }

async function fleetOfTwo() {
  const peers = ledgerPeers()
  onTestFinished(async () => void (await peers.stop()))
  const { fleet } = peers
  let time = 0
  const find = (id: NodeId) => ({ id, status: 'alive', features: ['app-ledger'] })
  const directory = { find, all: () => peers.up.map(({ self }) => find(self)), isSpare: () => false }
  const trust = { authority: () => fleet.authority, demand: () => fleet.authority }

  async function join(at: number): Promise<Member> {
    const peer = await peers.start(at)
    const { network, handovers, groups } = peer
    const node = { network, directory, trust, random: seededRandom(at), now: () => millis(time), log: quiet }
    const neighbours = () => peers.up.map(({ self }) => self).filter(id => id !== peer.id)
    const members = { addresses: () => [], neighbours }
    return { ...peer, firstVoterRole: new FirstVoterRole({ ...node, handovers, members } as never, groups.begun) }
  }
  async function revoke(member: Member): Promise<void> {
    const { bytes } = sign(REVOCATION, fleet.id, now(), { node: member.id, reason: 'retired' }, [fleet.operator])
    Object.assign(fleet, { authority: withRevocation(fleet.authority, bytes) })
    await member.stop()
  }
  async function retire(member: Member): Promise<void> {
    await member.firstVoterRole.leave(undefined)
    await revoke(member)
  }
  async function passMinute(...members: Member[]): Promise<void> {
    for (const { firstVoterRole } of members) await firstVoterRole.spread()
    time += 60_000
  }
  const [founder, second] = [await join(0), await join(1)]
  /** Starts a member that claims the founder's role with a handover signed by the founder's stolen key. */
  async function joinAsThief(at: number): Promise<Member> {
    const thief = await join(at)
    const forged = sign(HANDOVER, fleet.id, now(), { previous: null, heir: thief.id, except: [] }, [founder.key])
    thief.handovers.read = async () => [forged]
    return thief
  }
  return { founder, second, join, joinAsThief, revoke, retire, passMinute }
}

test("new hosts trust the successor of the fleet's revoked first node if the other member confirms it", async () => {
  const { founder, second, join, retire } = await fleetOfTwo()
  await retire(founder)
  const fresh = [await join(2), await join(3)]
  await second.firstVoterRole.spread()
  for (const { handovers } of fresh) expect(await handovers.firstVoter()).toBe(second.id)
})

test('the role of voter for new groups can be handed from node to node several times', async () => {
  const { founder, second, join, retire } = await fleetOfTwo()
  await retire(founder)
  const third = await join(2)
  await retire(second)
  const last = await join(3)
  await retire(third)
  expect(await last.groups.read('db', soon())).toMatchObject({ voters: [last.id], epoch: 4 })
})

test('a member with a stolen, revoked key cannot mislead a new host about the voter for new groups', async () => {
  const { founder, second, join, joinAsThief, retire } = await fleetOfTwo()
  await retire(founder)
  const other = await join(2)
  await second.firstVoterRole.spread()
  const [thief, fresh] = [await joinAsThief(3), await join(4)]
  await thief.firstVoterRole.spread()
  expect(await fresh.handovers.read()).toEqual([])
  await other.firstVoterRole.spread()
  expect(await fresh.handovers.firstVoter()).toBe(second.id)
})

test("the revoked key of the fleet's first node cannot be used to appoint the voter for new groups", async () => {
  const { founder, second, join, joinAsThief, revoke, passMinute } = await fleetOfTwo()
  await passMinute(second)
  await revoke(founder)
  const [thief, fresh] = [await joinAsThief(2), await join(3)]
  await thief.firstVoterRole.spread()
  for (const { handovers } of [second, fresh]) expect(await handovers.read()).toEqual([])
})

test("a new host learns who succeeded the fleet's first node once a peer with invalid replies is gone", async () => {
  const { founder, second, join, retire } = await fleetOfTwo()
  await retire(founder)
  const [broken, fresh] = [await join(2), await join(3)]
  for (const service of ['handovers', 'handover-witness']) broken.network.serve(service, () => encode('nonsense'))
  await second.firstVoterRole.spread()
  expect(await fresh.handovers.read()).toEqual([])
  await broken.stop()
  await second.firstVoterRole.spread()
  expect(await fresh.handovers.firstVoter()).toBe(second.id)
})
