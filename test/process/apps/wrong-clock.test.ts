import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { shiftedClock } from '../../support/shifted-clock.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, untilAlive, webFleet } from '../deploy/fleet.ts'

// The wrong clock is that of the first voter, which also proposes for the others. It runs the job of one app, and a host
// that does not vote runs that of another. The tests run in order.

const HOUR = 3_600_000

let box: Sandbox
let voter: Daemon
let member: Daemon
let shift: (ms: number) => void

beforeAll(async () => {
  box = await sandbox()
  const clocks = [0, 1, 2, 3].map(index => shiftedClock(join(box.dir, `clock-${index}`)))
  const hosts = await webFleet(box, 4, index => ({ within: clocks[index]!.within }))
  const file = { run: { command: 'sleep 3600' }, jobs: { tick: { command: 'true', schedule: '*/5 * * * * *' } } }
  const deployTo = async (name: string, ...on: Daemon[]) => {
    const placement = { hosts: on.map(host => host.name) }
    expectExit(await deploy(hosts[0], join(box.dir, name), { name, placement, ...file }), 0)
  }
  await deployTo('everywhere', ...hosts)
  const voters = await eventually(
    'three voters',
    async () => {
      const { voters } = await hosts[0].json('ledger', 'show')
      return voters.length === 3 && voters.map(({ name }) => name)
    },
    { seconds: 90 },
  )
  voter = hosts.find(({ name }) => name === voters[0])!
  member = hosts.find(({ name }) => !voters.includes(name))!
  shift = clocks[hosts.indexOf(voter)]!.shift
  await Promise.all([deployTo('on-voter', voter), deployTo('on-member', member)])
})
afterAll(() => box?.close())

/** Waits for two more runs of each job, and expects every recorded time to be a true one. */
async function expectJobsOnTime(): Promise<void> {
  const from = Date.now()
  const isWrong = (time: number): boolean => Math.abs(time - Date.now()) > HOUR / 2
  for (const app of ['everywhere', 'on-voter', 'on-member']) {
    const wrong = await eventually(`two runs of ${app}`, async () => {
      const [{ runs }] = (await member.json('jobs', app)).jobs
      const times = runs.flatMap(({ scheduled, since, end }) => [scheduled, since, end?.at ?? since])
      const ended = runs.filter(({ scheduled, end }) => scheduled > from && end !== null)
      return (times.some(isWrong) || ended.length >= 2) && times.filter(isWrong)
    })
    expect(wrong, app).toEqual([])
  }
}

test.each([
  ['jumps two hours ahead', 2 * HOUR],
  ['is corrected', 0],
  ['falls two hours behind', -2 * HOUR],
])("jobs run only at their times when a voter's clock %s", async (_, ms) => {
  shift(ms)
  await expectJobsOnTime()
})

test('jobs run only at their times when a voter starts with its clock two hours ahead', async () => {
  voter.kill('SIGTERM')
  await voter.exited()
  shift(2 * HOUR)
  voter = await voter.restart()
  await untilAlive(member, 4)
  await expectJobsOnTime()
})

test('a rollout passes through that voter', async () => {
  expectExit(await member.ctl('restart', 'everywhere', '--min-healthy', '100ms'), 0)
})
