import { expect, test, vi } from 'vitest'
import { GroupLedger } from '../../../daemon/ledger/group-ledger.ts'
import { NoticePublisher } from '../../../daemon/ledger/notice-publisher.ts'
import { genesis } from '../../../rollout/index.ts'
import { NODES, NOW } from '../../rollout/ledger/fixtures.ts'

test('a voter gossips the value of a batch even if it first sees it in a refusal', async () => {
  const value = { ...genesis('web', NODES.slice(0, 3)), version: 5 }
  const publish = vi.spyOn(NoticePublisher.prototype, 'publish').mockReturnValue()
  const deps = { network: { self: NODES[0] }, now: () => NOW, log: { debug() {} }, onValue() {} }
  const ledger = new GroupLedger('web', deps as never)
  let known = { ...value, version: 4 }
  Object.assign(ledger, {
    view: {
      value: known,
      lastVoters: () => value,
      isKnownEra: () => false,
      update(next: typeof value) {
        const isNew = next.version > known.version
        known = next
        return isNew
      },
    },
    quorum: {
      hasProposed: () => true,
      run: vi.fn().mockResolvedValueOnce({ type: 'refused', value }).mockResolvedValue({ type: 'committed', value }),
    },
  })
  await Promise.all([1, 2].map(() => ledger.propose({ type: 'grant' } as never, new AbortController().signal)))
  expect(publish.mock.calls).toEqual([[value]])
})
