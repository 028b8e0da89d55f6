import { expect, onTestFinished, test } from 'vitest'
import { soon } from '../../network/support.ts'
import { ledgerPeers, now } from '../peers.ts'

test('a host that missed a ledger update catches up from a neighbour', async () => {
  const peers = ledgerPeers()
  onTestFinished(async () => void (await peers.stop()))
  const [voter, device] = [await peers.start(0), await peers.start(1)]
  await device.groups.read('web', soon())
  device.groups.gossip = () => 'ignore'
  const drain = { type: 'grant', node: voter.id, zone: 'z', unavailable: [], drain: true, now: now() } as const
  await voter.groups.propose('web', drain, soon())
  expect(device.view.value.permits).toEqual([])
  await device.groups.of('web').catchUp(voter.id)
  expect(device.view.value.permits).toMatchObject([{ node: voter.id }])
})

test('a metered host catches up from a neighbour that has no value of that ledger', async () => {
  const peers = ledgerPeers()
  onTestFinished(async () => void (await peers.stop()))
  const [voter, device] = [await peers.start(0), await peers.start(1)]
  peers.metered.add(device.id)
  const known = await device.groups.read('web', soon())
  const drain = { type: 'grant', node: voter.id, zone: 'z', unavailable: [], drain: true, now: now() } as const
  await voter.groups.propose('web', drain, soon())
  const neighbour = await peers.start(2)
  neighbour.groups.hear = () => 'ignore'
  const signed = await device.news.askNeighbour(known, soon(), neighbour.id)
  expect(signed?.value.permits).toMatchObject([{ node: voter.id }])
})
