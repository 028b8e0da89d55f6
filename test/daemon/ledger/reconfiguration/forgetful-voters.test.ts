import { afterEach, beforeEach, expect, test } from 'vitest'
import { genesis, type LedgerAction } from '../../../../rollout/index.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { soon } from '../../network/support.ts'
import { diskWith, ids, ledgerPeers, now, type Peer } from '../peers.ts'

const first = { ...genesis('web', ids.slice(1, 4)), epoch: 2 }
const drain = ({ id }: Peer): LedgerAction => ({
  type: 'grant',
  node: id,
  zone: 'z',
  unavailable: [],
  drain: true,
  now: now(),
})
const briefly = () => AbortSignal.timeout(1_500)

let peers: ReturnType<typeof ledgerPeers>
beforeEach(() => {
  speedUpTime()
  peers = ledgerPeers()
})
afterEach(() => peers.stop())

type Disk = Map<string, Uint8Array>
const LOSSES: [string, (disk: Disk, snapshot: Disk) => Disk][] = [
  ['is deleted', disk => new Map([...disk].filter(([name]) => name !== 'ledger/web'))],
  ['is damaged', disk => new Map(disk).set('ledger/web', Uint8Array.of(1, 2, 3))],
  ['is restored from a snapshot', (_, snapshot) => snapshot],
]

/**
 * Commits a drain of voter `a` while voter `c` is down, and waits until a non-voter has seen the commit. Then stops
 * voter `b`, damages its disk with `lose`, and returns that disk.
 */
async function loseState(lose: (typeof LOSSES)[number][1]) {
  const [a, b, witness] = [
    await peers.start(1, diskWith(first)),
    await peers.start(2, diskWith(first)),
    await peers.start(4),
  ]
  await witness.groups.read('web', soon())
  const snapshot = new Map(b.disk)
  expect(await a.groups.propose('web', drain(a), soon())).toMatchObject({ type: 'committed' })
  await expect.poll(() => witness.groups.known('web')?.permits).toHaveLength(1)
  await b.stop()
  return { a, disk: lose(b.disk, snapshot) }
}

test.each(LOSSES)('a voter whose ledger file %s abstains until an up-to-date voter returns', async (_, lose) => {
  const { a, disk } = await loseState(lose)
  await a.stop()
  const [b, c] = [await peers.start(2, disk), await peers.start(3, diskWith(first))]
  expect(await c.groups.propose('web', drain(c), briefly())).toMatchObject({ type: 'no-quorum' })
  expect((await c.quorum.survey(first, soon())).silent.get(b.id)).toMatch(/votes again once enough other voters/)

  await peers.start(1, a.disk)
  expect(await c.groups.propose('web', drain(c), soon())).toMatchObject({ refusal: { refused: 'budget' } })
})

test.each(LOSSES)('a voter whose ledger file %s restores its state from the other voters', async (_, lose) => {
  const { a, disk } = await loseState(lose)
  const [c, b] = [await peers.start(3, diskWith(first)), await peers.start(2, disk)]
  await b.groups.read('web', soon())
  await expect.poll(async () => (await b.quorum.survey(first, soon())).silent.size).toBe(0)
  await a.stop()
  expect(await c.groups.propose('web', drain(c), soon())).toMatchObject({ refusal: { refused: 'budget' } })
})

test('a sole voter does not reinitialize the ledger after losing its file', async () => {
  const founder = await peers.start(0)
  expect(await founder.groups.propose('web', drain(founder), soon())).toMatchObject({ type: 'committed' })
  await founder.stop()
  founder.disk.delete('ledger/web')
  const again = await peers.start(0, founder.disk)
  expect(await again.quorum.read(briefly())).toBeNull()
  expect((await again.quorum.survey(undefined, soon())).silent.get(again.id)).toMatch(/the only voter/)
})

test('two voters that restart with their state intact can commit a write while the third is down', async () => {
  const [a] = [await peers.start(1, diskWith(first)), await peers.start(2, diskWith(first))]
  expect(await a.groups.propose('web', drain(a), soon())).toMatchObject({ type: 'committed' })
})
