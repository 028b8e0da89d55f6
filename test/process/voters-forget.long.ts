import { cpSync, mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { GroupVoters, LedgerView } from '../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { fetchFrom } from '../support/http.ts'
import { terminate, votersBecome } from '../support/voters.ts'

const POLL = { timeout: 60_000, interval: 500 }

let box: Sandbox
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

const permitsAt = async (host: Daemon) =>
  (await host.json<LedgerView>('ledger', 'show', 'web')).permits.map(({ name }) => name)

async function problemsOfVoters(host: Daemon): Promise<(string | null)[]> {
  const { groups } = JSON.parse((await fetchFrom(host.socket, '/v1/voters?group=web')).body) as {
    groups: GroupVoters[]
  }
  return groups[0]!.voters.map(({ problem }) => problem)
}

test.each(['deleted', 'restored from a snapshot'])(
  'no second host is drained after the state of a voter was %s',
  async loss => {
    let [a, b, c] = (await box.fleet(3, () => ({ group: 'web' }))) as [Daemon, Daemon, Daemon]
    await votersBecome(a, 3)
    const [state, snapshot] = [join(b.dir, 'state'), join(box.dir, 'snapshot')]
    cpSync(state, snapshot, { recursive: true })
    c.kill('SIGSTOP')
    // The stopped voter must not use up the budget.
    await expect.poll(async () => (await a.ctl('force-leave', 'n2')).code, POLL).toBe(0)
    expect(await a.ctl('node', 'drain', 'n0', '--reason', 'new disk')).toMatchObject({ code: 0 })
    await terminate(b, c)
    rmSync(join(state, 'ledger/web'))
    if (loss !== 'deleted') cpSync(snapshot, state, { recursive: true })
    ;[b, c] = await Promise.all([b.restart(), c.restart()])

    await expect.poll(() => permitsAt(c), POLL).toEqual(['n0'])
    expect(await c.ctl('node', 'drain', 'n2', '--reason', 'too')).toMatchObject({ code: 5 })
    await expect.poll(() => problemsOfVoters(b), POLL).toEqual([null, null, null])
    expect((await b.ctl('doctor')).stdout).not.toMatch(/lost\s+its\s+ledger\s+state/)
    await terminate(a)
    expect(await permitsAt(b)).toEqual(['n0'])
  },
  180_000,
)

test('a voter that cannot write is reported, and gives its seat to another member', async () => {
  const hosts = await box.fleet(4, () => ({ group: 'web', flags: ['--voter-timeout', '40s'] }))
  const voters = await votersBecome(hosts[0]!, 3)
  const broken = hosts.findLast(({ name }) => voters.includes(name))!
  mkdirSync(join(broken.dir, 'state/ledger/web~new/full'), { recursive: true })
  expect(await hosts[0]!.ctl('node', 'drain', 'n0', '--reason', 'a write')).toMatchObject({ code: 0 })
  await expect.poll(async () => (await hosts[0]!.ctl('doctor')).stdout, POLL).toMatch(/failed\s+disk\s+write/)
  await votersBecome(
    hosts[0]!,
    hosts.filter(host => host !== broken),
  )
}, 180_000)
