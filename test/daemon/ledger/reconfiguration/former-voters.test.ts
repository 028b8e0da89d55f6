import { afterEach, beforeEach, expect, test } from 'vitest'
import { genesis, successor } from '../../../../rollout/index.ts'
import { speedUpTime } from '../../../support/fast-time.ts'
import { diskWith, ids, ledgerPeers } from '../peers.ts'

let peers: ReturnType<typeof ledgerPeers>
beforeEach(() => {
  speedUpTime()
  peers = ledgerPeers()
})
afterEach(() => peers.stop())

test.each(['the founder', 'a new host'])(
  "%s finds the current voter even if the founding node's ledger names a dead former voter",
  async who => {
    const first = genesis('web', [ids[0]!])
    const closed = { ...first, version: 1, successors: [ids[1]!] }
    const third = successor({ ...successor(closed), successors: [ids[2]!] })
    const founder = await peers.start(0, diskWith(closed, first))
    await peers.start(2, diskWith(third))
    const host = who === 'the founder' ? founder : await peers.start(3)
    expect(await host.groups.read('web', AbortSignal.timeout(20_000))).toMatchObject({ epoch: 3 })
  },
)
