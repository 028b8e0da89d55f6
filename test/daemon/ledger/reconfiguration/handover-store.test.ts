import { expect, onTestFinished, test, vi } from 'vitest'
import { HANDOVER, sign } from '../../../../protocol/index.ts'
import { apply, genesis, type LedgerValue, mayExtend, successor } from '../../../../rollout/index.ts'
import { soon } from '../../network/support.ts'
import { ledgerPeers, now, type Peer } from '../peers.ts'

async function threePeers() {
  const peers = ledgerPeers()
  onTestFinished(async () => void (await peers.stop()))
  return { peers, founder: await peers.start(0), heir: await peers.start(1), third: await peers.start(2) }
}

const copy = async (from: Peer, to: Peer) =>
  to.handovers.add(
    0,
    (await from.handovers.read()).map(({ bytes }) => bytes),
  )

async function handOver(from: Peer, to: Peer): Promise<void> {
  await from.handovers.handTo(to.id, from.groups.begun)
  await copy(from, to)
}

const begin = ({ groups, id }: Peer, group: string) =>
  groups.of(group).voter.answer({ type: 'install', group, first: genesis(group, [id]) })

test("after the fleet's first node appoints a successor, new ledgers have the successor as their voter", async () => {
  const { founder, heir, third } = await threePeers()
  await handOver(founder, heir)
  const closed = apply(genesis('db', [founder.id]), { type: 'reconfigure', voters: [heir.id] }, () => undefined)
  for (const peer of [third, heir, founder])
    expect(await peer.groups.read('db', soon())).toEqual(successor(closed as LedgerValue))
})

test('existing ledgers keep their voters when another node becomes the initial voter for new groups', async () => {
  const { founder, heir, third } = await threePeers()
  await founder.groups.read('a', soon())
  await handOver(founder, heir)
  await heir.groups.read('b', soon())
  await handOver(heir, third)
  const values = await Promise.all(['a', 'b', 'c'].map(group => third.groups.read(group, soon())))
  expect(values.map(value => value?.voters)).toEqual([[founder.id], [heir.id], [third.id]])
})

test("the fleet's first node stops creating ledgers once it starts to hand that role to another node", async () => {
  const { peers, founder, heir, third } = await threePeers()
  const [, reply] = await Promise.all([founder.handovers.handTo(heir.id, async () => []), begin(founder, 'db')])
  expect(reply).toMatchObject({ type: 'moved', first: { voters: [heir.id] } })
  await founder.stop()
  const restarted = await peers.start(0, founder.disk)
  expect(await begin(restarted, 'db')).toEqual(reply)
  await expect(handOver(restarted, third)).rejects.toThrow(
    'right to create ledgers for new groups: this node does not have that right',
  )
})

test("the fleet's first node creates no ledger if it cannot write or parse its voter handover file", async () => {
  const { peers, founder, heir } = await threePeers()
  vi.spyOn(founder.disk, 'set').mockImplementation(() => {
    throw new Error('disk full')
  })
  await expect(handOver(founder, heir)).rejects.toThrow('disk full')
  await expect(begin(founder, 'db')).rejects.toThrow('disk full')
  await founder.stop()
  await expect(begin(await peers.start(0, new Map([['handovers', Uint8Array.of(1)]])), 'db')).rejects.toThrow()
})

test('a handover whose write failed after reaching the disk is undone once the disk works again', async () => {
  const { peers, founder, heir } = await threePeers()
  vi.spyOn(founder.disk, 'set').mockImplementationOnce((name, bytes) => {
    founder.disk.set(name, bytes)
    throw new Error('sync failed')
  })
  await expect(handOver(founder, heir)).rejects.toThrow('sync failed')
  expect(await begin(founder, 'db')).toEqual({ type: 'installed' })
  await founder.stop()
  expect(await (await peers.start(0, founder.disk)).handovers.read()).toEqual([])
})

test("an existing ledger keeps its voters even if the handover from the fleet's first node omits it", async () => {
  const { founder, heir, third } = await threePeers()
  await founder.groups.propose('web', { type: 'reconfigure', voters: [third.id] }, soon())
  await founder.handovers.handTo(heir.id, async () => [])
  await copy(founder, heir)
  await heir.handovers.handTo(founder.id, async () => [])
  await copy(heir, third)
  expect(await third.groups.read('web', soon())).toMatchObject({ voters: [third.id] })
})

test('rejects a handover of the right to create ledgers if replayed or signed by a wrong or revoked node', async () => {
  const { peers, founder, heir } = await threePeers()
  const { id, authority } = peers.fleet
  const by = ({ key }: Peer) => sign(HANDOVER, id, now(), { previous: null, heir: heir.id, except: [] }, [key])
  expect(await heir.handovers.add(0, [by(heir).bytes])).toBe(0)
  expect(mayExtend({ ...authority, revoked: new Set([founder.id]) } as never, [], by(founder))).toBe(false)
  await handOver(founder, heir)
  await handOver(heir, founder)
  expect(await heir.handovers.add(2, [by(founder).bytes])).toBe(2)
})
