import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { expectExit } from '../deploy/fleet.ts'
import { fleetWithDns, SOON, testApp } from './support.ts'

test('apps on a revoked host start elsewhere once the host is written off', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const hosts = await fleetWithDns(box, 3)
  const [first, spare, victim] = [hosts[0], hosts[1]!, hosts[2]!]
  const worker = await testApp(box, hosts, 'worker')
  const database = await testApp(box, hosts, 'database')
  const placed = (failover: string) => ({ placement: { replicas: 1, tags: { disk: 'ssd' }, failover } })
  const tagged = async () => (await first.ctl('members', '--tag', 'disk=ssd')).stdout

  expectExit(await victim.ctl('tags', '--set', 'disk=ssd'), 0)
  await expect.poll(tagged, SOON).toContain('n2')
  expectExit(await worker.deploy(placed('1h')), 0)
  expectExit(await database.deploy(placed('never')), 0)
  expectExit(await spare.ctl('tags', '--set', 'disk=ssd'), 0)
  await expect.poll(tagged, SOON).toContain('n1')

  const pids = [await worker.pidOn(2), await database.pidOn(2)]
  victim.kill('SIGKILL')
  await victim.exited()
  for (const pid of pids) process.kill(pid, 'SIGKILL')
  expectExit(await first.ctl('revoke', 'n2', '--reason', 'fire'), 0)
  await expect.poll(tagged, SOON).not.toContain('n2')

  const refused = await database.deploy(placed('never'))
  expectExit(refused, 5)
  expect(refused.stderr).toContain('fleetctl node write-off')
  expectExit(await first.ctl('node', 'write-off', /write-off (\w+)/.exec(refused.stderr)![1]!, '--reason', 'fire'), 0)
  expect(await worker.settlesOn(1)).toEqual([1])
  expectExit(await database.deploy(placed('never')), 0)
  expect(await database.settlesOn(1)).toEqual([1])
})
