import { expect, onTestFinished, test, vi } from 'vitest'
import { createVoterUpkeep } from '../../../../daemon/ledger/reconfiguration/voter-upkeep.ts'
import { FleetError } from '../../../../protocol/index.ts'
import { genesis } from '../../../../rollout/index.ts'
import { directoryOf } from '../../../support/members.ts'
import { quiet } from '../../network/support.ts'
import { ids, now } from '../peers.ts'

const firstVoterRole = { spread() {}, leave() {} } as never
const handovers = { inherited: () => undefined }

test('a voter that lost its ledger state keeps trying to restore it until it succeeds', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const voters = ids.slice(0, 3)
  const value = genesis('web', voters)
  const members = voters.map(id => ({ id, group: 'web', zone: 'z', status: 'alive', since: 0, features: [] }))
  const directory = directoryOf(members)
  const node = {
    network: { self: ids[0], serve() {} },
    trust: { authority() {} },
    dataDir: { readFile() {} },
    directory,
    now,
    log: quiet,
  }
  const useVotersOf = vi.fn()
  const quorum = {
    async probe() {
      if (useVotersOf.mock.calls.length < 3) throw new FleetError('unavailable', 'it has lost its ledger state')
    },
  }
  const ledger = { view: { lastVoters: () => value }, quorum, useVotersOf }
  const groups = { of: () => ledger, used: () => [], follow() {}, known: () => value }
  const upkeep = createVoterUpkeep({ ...node, handovers } as never, groups as never, firstVoterRole, 120_000)
  upkeep.start()
  await vi.advanceTimersByTimeAsync(20_000)
  upkeep.stop()
  expect(useVotersOf.mock.calls).toEqual([[value], [value], [value]])
})

test.each([
  ['is dropped if it stays silent', 'silent', true],
  ['keeps its seat if it answers', 'answers', false],
  ['stays a voter if it returns while replacements are being asked', 'returns', false],
])('a voter that is listed as failed %s', async (_, behaviour, isDropped) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const value = genesis('web', ids.slice(0, 3))
  const members = value.voters.map(id => ({ id, group: 'web', zone: 'z', status: 'alive', since: 0, features: [] }))
  const absent = Object.assign(members[2]!, { status: 'failed' })
  const directory = directoryOf(members)
  const network = { self: ids[0], serve() {} }
  const node = { network, trust: { authority() {} }, dataDir: { readFile() {} }, directory, now, log: quiet }
  const quorum = {
    async probe(id: string) {
      if (id !== absent.id || behaviour === 'answers') return
      if (behaviour === 'returns') absent.status = 'alive'
      throw new FleetError('unavailable', 'no answer')
    },
  }
  const ledger = { view: { lastVoters: () => value }, quorum }
  const groups = {
    of: () => ledger,
    used: () => [],
    follow() {},
    known: () => value,
    propose: vi.fn(async () => ({ type: 'no-quorum' })),
  }
  const upkeep = createVoterUpkeep({ ...node, handovers } as never, groups as never, firstVoterRole, 1_000)
  upkeep.start()
  await vi.advanceTimersByTimeAsync(20_000)
  upkeep.stop()
  expect(groups.propose.mock.calls.length > 0).toBe(isDropped)
})
