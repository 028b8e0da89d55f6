import { afterEach, expect, test } from 'vitest'
import { genesis, successor } from '../../../rollout/index.ts'
import { diskWith, ids, ledgerPeers } from './peers.ts'

const peers = ledgerPeers()
afterEach(() => peers.stop())

test('a host finds the only voter although the founder lives and knows only of a successor that is gone', async () => {
  const first = genesis('web', [ids[0]!])
  const closed = { ...first, version: 1, successors: [ids[1]!] }
  const third = successor({ ...successor(closed), successors: [ids[2]!] })
  await peers.start(0, diskWith(closed, first))
  await peers.start(2, diskWith(third))
  const host = await peers.start(3)
  expect(await host.groups.read('web', AbortSignal.timeout(8_000))).toMatchObject({ epoch: 3 })
})
