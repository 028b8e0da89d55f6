import { connect } from 'node:net'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { encode, type LedgerView } from '../../protocol/index.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETD } from '../compat/old-build.ts'
import { buildApp, operator, rolloutOf, writeApp } from '../compat/support.ts'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../support/daemons.ts'
import { freePort } from '../support/ports.ts'
import { addHost, terminate, votersBecome } from '../support/voters.ts'
import { eventually } from '../support/wait.ts'

const HOST = { group: 'web', layers: { app: { driver: 'process', command: ['sleep', '3600'], stopTimeout: '1s' } } }
const QUICK = { ...HOST, flags: ['--voter-timeout', '4s'] }
const TIMEOUT_MS = 240_000

let box: Sandbox
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

async function rollOut(from: Daemon, version: string): Promise<void> {
  const ctl = operator(FLEETCTL, box, from)
  await buildApp(ctl, writeApp(box, version), version)
  const { code, stderr } = await ctl.run(...rolloutOf(version, '--strategy', 'at-once'))
  expect(code, stderr).toBe(0)
}

test('the last host can still roll out an image after the others leave via fleetctl, Serf RPC and Ctrl-C', async () => {
  const port = await freePort()
  const hosts = await box.fleet(5, at => ({ ...HOST, flags: at === 3 ? ['--serf-rpc', `127.0.0.1:${port}`] : [] }))
  const last = hosts[4]!
  await votersBecome(last, 5)
  await rollOut(last, 'v1')
  const bySerf = (): void => {
    const requests = [{ Command: 'handshake', Seq: 0 }, { Version: 1 }, { Command: 'leave', Seq: 1 }]
    connect(port, '127.0.0.1')
      .on('error', () => undefined)
      .resume()
      .write(Buffer.concat(requests.map(each => encode(each))))
  }
  const ways = [() => hosts[0]!.json('leave'), () => hosts[1]!.kill('SIGINT'), () => hosts[2]!.json('leave'), bySerf]
  for (const [at, leave] of ways.entries()) {
    await leave()
    expect(await hosts[at]!.exited()).toBe(0)
    const { voters } = await last.json<LedgerView>('ledger', 'show', 'web')
    expect(voters.map(({ name }) => name)).not.toContain(`n${at}`)
    expect(voters).toHaveLength([3, 3, 1, 1][at]!)
  }
  await rollOut(last, 'v2')
})

test("a new host finds the group's ledger when every voter was replaced before the first rollout", async () => {
  let hosts = await box.fleet(3, () => QUICK)
  await votersBecome(hosts[0]!, hosts)
  for (const name of ['r0', 'r1', 'r2']) {
    await terminate(hosts.shift()!)
    hosts.push(await addHost(box, hosts[0]!, { ...QUICK, name }))
    await votersBecome(hosts[2]!, hosts)
  }
  await terminate(...hosts)
  hosts = await Promise.all(hosts.map(host => host.restart()))
  const late = await addHost(box, hosts[0]!, { ...QUICK, name: 'late' })
  await votersBecome(late, hosts)
  await rollOut(late, 'v1')
})

test('a restarted voter remains a voter, even if another member could replace it', async () => {
  const hosts = await box.fleet(4, () => HOST)
  const voters = await votersBecome(hosts[0]!, 3)
  const { epoch } = await hosts[0]!.json<LedgerView>('ledger', 'show', 'web')
  const voter = hosts.findLast(({ name }) => voters.includes(name))!
  await terminate(voter)
  await eventually('doctor to name the voter', async () =>
    (await hosts[0]!.ctl('doctor')).stdout.includes(`has 3 voters, and ${voter.name} (failed) cannot vote`),
  )
  expect(await (await voter.restart()).json('ledger', 'show', 'web')).toMatchObject({ epoch })
})

test('a host that joins after quorum is lost shows instructions for recovering the ledger', async () => {
  const hosts = await box.fleet(3, () => HOST)
  await votersBecome(hosts[2]!, 3)
  await rollOut(hosts[2]!, 'v1')
  await terminate(hosts[0]!, hosts[1]!)
  const late = await addHost(box, hosts[2]!, { ...HOST, name: 'late' })
  const command = 'fleetctl ledger recover web --lost n0 --lost n1 --reason "voters lost"'
  const asked = [['status'], ['rollout', 'status'], ['rollout', 'explain', 'late'], ['doctor']]
  const answers = await Promise.all(asked.map(args => late.ctl(...args)))
  for (const { stdout, stderr } of answers) {
    expect((stdout + stderr).split('\n')[0]).toContain('group web has lost its quorum')
    expect(stdout + stderr).toContain(command)
  }
  expect(answers.map(({ code }) => code)).toEqual([0, 7, 0, 1])
  const words = [...command.matchAll(/"([^"]*)"|\S+/g)].map(([word, quoted]) => quoted ?? word)
  await late.json(...words.slice(1))
  expect((await late.ctl('status')).stdout).not.toContain('quorum')
  // A host may learn of its permit only when it next polls the ledger, up to 90 s later.
  await expect
    .poll(async () => (await late.json<LedgerView>('ledger', 'show')).permits, { timeout: 120_000, interval: 500 })
    .toEqual([])
  await rollOut(late, 'v2')
})

test(
  'failed and leaving voters are replaced even if some voters run fleetd 0.1',
  async () => {
    await buildOldRelease()
    const old = { ...HOST, program: OLD_FLEETD }
    const founder = await box.start({ ...old, name: 'old-0', init: true })
    const doomed = await addHost(box, founder, { ...old, name: 'old-1' })
    const current = await addHost(box, founder, { ...QUICK, name: 'new' })
    await votersBecome(current, 3)
    const spare = await addHost(box, founder, { ...old, name: 'old-2' })
    await terminate(doomed)
    await votersBecome(current, [founder, current, spare])
    expect(await current.json('leave')).toEqual({ left: true })
    expect(await votersBecome(spare, 1)).not.toContain('new')
  },
  BUILD_TIMEOUT_MS + TIMEOUT_MS,
)
