import { afterEach, beforeEach, expect, test } from 'vitest'
import type { LedgerView } from '../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { votersBecome } from '../support/voters.ts'

let box: Sandbox
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

const votersOf = async (from: Daemon, group: string): Promise<string[]> =>
  (await from.json<LedgerView>('ledger', 'show', group)).voters.map(({ name }) => name)

test("when the fleet's first node leaves, another member replaces it as voter in every group", async () => {
  const [founder, other] = (await box.fleet(2, at => ({ group: at === 0 ? 'db' : 'web' }))) as [Daemon, Daemon]
  await votersBecome(other, [founder])
  expect(await founder.ctl('leave')).toMatchObject({ code: 0, stdout: expect.not.stringContaining('warning') })
  await founder.exited()
  expect([await votersOf(other, 'web'), await votersOf(other, 'db')]).toEqual([['n1'], ['n1']])
  const last = await other.ctl('leave')
  expect(last.code).toBe(0)
  expect(last.stdout).toContain('This node was the last member')
})

test('two of three voters that get SIGINT together hand the ledger over to the third', async () => {
  const [first, second, third] = (await box.fleet(3, () => ({ group: 'web' }))) as [Daemon, Daemon, Daemon]
  await votersBecome(third, 3)
  for (const daemon of [first, second]) daemon.kill('SIGINT')
  expect(await Promise.all([first.exited(), second.exited()])).toEqual([0, 0])
  expect(await votersOf(third, 'web')).toEqual(['n2'])
})
