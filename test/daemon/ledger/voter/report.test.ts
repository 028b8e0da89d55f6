import { expect, onTestFinished, test, vi } from 'vitest'
import { createVoterReport } from '../../../../daemon/ledger/voter/report.ts'

const known = { epoch: 1, voters: ['shore'], successors: null }

test.each([
  ['surveys the known voters while it asks the members', known, 4_000],
  ['surveys again if a member reports a newer value', { ...known, epoch: 2 }, 6_000],
])('when reporting lost voters, an offline device %s', async (_, reported, tookMs) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const slowly = (value: unknown) => new Promise(resolve => setTimeout(resolve, 2_000, value))
  const survey = (newest: unknown) => slowly({ newest, silent: new Map([['shore', 'timeout']]), abstaining: new Set() })
  const ledger = {
    read: () => slowly(null),
    news: { gather: () => slowly(reported) },
    view: { newest: () => known, useVotersOf: vi.fn() },
    quorum: { survey },
  }
  const context = {
    directory: { all: () => [], find: vi.fn(), members: vi.fn() },
    trust: { demand: () => ({ chain: [{ body: { groups: { '*': { genesisVoters: [] } } } }], revoked: new Set() }) },
    labels: () => ({ class: 'intermittent' }),
    network: { self: 'ship' },
  }
  const [groups, recoveries] = [{ of: () => ledger }, { orphaned: () => [] }] as never[]
  const report = createVoterReport(context as never, groups, recoveries, {} as never)
  const answered = vi.fn()
  void report({ group: 'ships', onlyLost: true }, new AbortController().signal).then(answered)
  await vi.advanceTimersByTimeAsync(tookMs)
  expect(answered).toHaveBeenCalledWith([expect.objectContaining({ offline: true, epoch: reported.epoch })])
})
