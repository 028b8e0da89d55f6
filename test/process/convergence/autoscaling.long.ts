import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { stringify } from 'yaml'
import type { AppView, RolloutStatusView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { disruptions, mostAtOnce } from '../../support/disruptions.ts'
import { getJson } from '../../support/http.ts'
import { terminate } from '../../support/voters.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, writeFiles } from '../deploy/fleet.ts'

const SIZE = 5
/** The interval at which the simulated autoscaler replaces a host. */
const REPLACE_EVERY_MS = 60_000
const HOST = { group: 'web', flags: ['--reap-after', '30s'] }

let box: Sandbox
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

function project(version: string, minHealthy: string): string {
  const check = { name: 'intact', exec: `test ${version} != broken`, interval: '1s', timeout: '10s', failures: 2 }
  const run = { command: ['sleep', '3600'], stopTimeout: '1s', checks: [check] }
  const file = { name: 'shop', group: 'web', source: '.', run, rollout: { minHealthy, deadline: '50s' } }
  return writeFiles(join(box.dir, version), { version, 'deploy.yaml': stringify(file) })
}

test('a deploy, an automatic rollback and a manual rollback finish while every host is replaced twice', async () => {
  const hosts = await box.fleet(SIZE, () => HOST)
  const everyHost = [...hosts]
  const { token } = await hosts[0]!.json<{ token: string }>('invite', '--ttl', '1h')
  const newest = (): Daemon => hosts.at(-1)!
  const status = () => newest().json<RolloutStatusView>('rollout', 'status', '--group', 'web')
  await eventually('five members', async () => (await newest().json('members')).members.length === SIZE)
  expectExit(await newest().ctl('deploy', project('v1', '100ms'), '--version', 'v1'), 0)

  /**
   * Waits until a host holds no permit, and kills it. Without `reclaimAfter`, a dead host would keep its permit until
   * an operator declared the host lost.
   */
  async function kill(host: Daemon): Promise<void> {
    const holdsNone = async () => (await status()).permits.every(({ name }) => name !== host.name)
    const hasFailed = async () =>
      (await newest().json('members', '--status', 'failed')).members.some(({ name }) => name === host.name)
    await eventually(
      `${host.name} to hold no permit`,
      async () => {
        host.kill('SIGSTOP')
        if (await holdsNone()) {
          // Wait and check again, because a permit request sent before the host was frozen may still be granted.
          await eventually(`${host.name} to count as failed`, hasFailed, { seconds: 60, everyMs: 1_000 })
          if (await holdsNone()) return true
        }
        host.kill('SIGCONT')
        return false
      },
      { seconds: 120, everyMs: 10_000 },
    )
    await terminate(host)
  }
  const phasesAtReplacement: string[] = []
  async function replaceHosts(): Promise<void> {
    for (let count = 0; count < 2 * SIZE; count++) {
      await sleep(count === 0 ? 10_000 : REPLACE_EVERY_MS)
      const oldest = hosts.shift()!
      const { generation, phase } = await status()
      phasesAtReplacement.push(`${generation} ${phase}`)
      if (count % 2 === 1) await kill(oldest)
      else expect([(await oldest.ctl('leave')).code, await oldest.exited()]).toEqual([0, 0])
      hosts.push(await box.start({ ...HOST, name: `r${count}`, join: [token, `127.0.0.1:${newest().port}`] }))
      everyHost.push(newest())
    }
  }

  /** Runs a fleetctl command once, and expects its rollout to reach the phase `ends` without pausing. */
  async function order(ends: string, ...args: string[]): Promise<void> {
    expectExit(await newest().ctl(...args, '--detach'), 0)
    const { phase, reason } = await eventually(
      `"${args.join(' ')}" to end`,
      async () => {
        const now = await getJson<RolloutStatusView>(newest(), '/v1/rollouts/web').catch(() => undefined)
        return now !== undefined && ['done', 'rolled-back', 'paused', 'aborted'].includes(now.phase) && now
      },
      { seconds: 420, everyMs: 1_000 },
    )
    expect(phase, reason).toBe(ends)
  }
  async function operate(): Promise<void> {
    await order('done', 'deploy', project('v2', '25s'), '--version', 'v2')
    await order('rolled-back', 'deploy', project('broken', '25s'), '--version', 'broken')
    await order('done', 'rollback', 'shop')
  }
  await Promise.all([replaceHosts(), operate()])

  const wanted = hosts.map(({ name }) => ({ name, version: 'shop:v1', health: 'passing' }))
  await expect
    .poll(async () => (await newest().json<{ apps: AppView[] }>('status')).apps[0]?.hosts, { timeout: 120_000 })
    .toMatchObject(wanted)
  const disrupted = disruptions(everyHost).list()
  console.log(`hosts were replaced during: ${phasesAtReplacement.join(', ')}; ${disrupted.length} disruptions`)
  expect(mostAtOnce(disrupted)).toBe(1)
  expect(phasesAtReplacement).toEqual(expect.arrayContaining(['2 rolling', '4 rolling']))
}, 1_200_000)
