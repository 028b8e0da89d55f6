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

const ledgerAt = (host: Daemon) => host.json<LedgerView>('ledger', 'show', 'web')
const permitsAt = async (host: Daemon) => (await ledgerAt(host)).permits.map(({ name }) => name)

async function problemsOfVoters(host: Daemon): Promise<(string | null)[]> {
  const { groups } = JSON.parse((await fetchFrom(host.socket, '/v1/voters?group=web')).body) as {
    groups: GroupVoters[]
  }
  return groups[0]!.voters.map(({ problem }) => problem)
}

/** Makes every write of the host's ledger state fail. Returns a function that allows writes again. */
function blockWrites(host: Daemon): () => void {
  const temporary = join(host.dir, 'state/ledger/web~new')
  mkdirSync(join(temporary, 'full'), { recursive: true })
  return () => rmSync(temporary, { recursive: true })
}

test.each(['deleted', 'restored from a snapshot'])(
  "refuses a drain that exceeds the budget, even after a voter's ledger state was %s",
  async loss => {
    const hosts = await box.fleet(3, () => ({ group: 'web', flags: ['--voter-timeout', '1h'] }))
    let [a, b, c] = hosts as [Daemon, Daemon, Daemon]
    await votersBecome(a, 3)
    await expect.poll(() => problemsOfVoters(a), POLL).toEqual([null, null, null])
    const { epoch } = await ledgerAt(a)
    const [state, snapshot] = [join(b.dir, 'state'), join(box.dir, 'snapshot')]
    cpSync(state, snapshot, { recursive: true })
    // Block writes so that voter `c` never stores the permit. The alternatives do not work: a stopped `c` would use up
    // the disruption budget, and a `c` that left would no longer be a voter.
    const unblockWrites = blockWrites(c)
    expect(await a.ctl('node', 'drain', 'n0', '--reason', 'new disk')).toMatchObject({ code: 0 })
    await terminate(b, c)
    unblockWrites()
    rmSync(join(state, 'ledger/web'))
    if (loss !== 'deleted') cpSync(snapshot, state, { recursive: true })
    ;[b, c] = await Promise.all([b.restart(), c.restart()])

    await expect.poll(() => permitsAt(c), POLL).toEqual(['n0'])
    expect(await c.ctl('node', 'drain', 'n2', '--reason', 'too')).toMatchObject({ code: 5 })
    await expect.poll(() => problemsOfVoters(b), POLL).toEqual([null, null, null])
    expect((await b.ctl('doctor')).stdout).not.toMatch(/lost\s+its\s+ledger\s+state/)
    await terminate(a)
    expect(await ledgerAt(b)).toMatchObject({ epoch, permits: [{ name: 'n0' }] })
  },
)

test('reports and replaces a voter that cannot write its state', async () => {
  const hosts = await box.fleet(4, () => ({ group: 'web', flags: ['--voter-timeout', '40s'] }))
  const voters = await votersBecome(hosts[0]!, 3)
  const broken = hosts.findLast(({ name }) => voters.includes(name))!
  blockWrites(broken)
  expect(await hosts[0]!.ctl('node', 'drain', 'n0', '--reason', 'a write')).toMatchObject({ code: 0 })
  await expect
    .poll(async () => (await hosts[0]!.ctl('doctor')).stdout, POLL)
    .toMatch(/cannot\s+vote.*once\s+its\s+disk\s+can\s+be\s+written/s)
  await votersBecome(
    hosts[0]!,
    hosts.filter(host => host !== broken),
  )
})
