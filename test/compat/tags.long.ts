import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { FLEETCTL, FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETCTL, OLD_FLEETD } from './old-build.ts'
import { appLayer, buildApp, isAlive, membersThat, operator, rolloutOf, serves, writeApp } from './support.ts'

let box: Sandbox
beforeAll(buildOldRelease, BUILD_TIMEOUT_MS)
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

test('0.1 accepts members, invites and plans that use tag keys such as k8s.io/role', async () => {
  const host = (name: string) => ({ name, group: 'web', layers: appLayer(box, name) })
  const voter = await box.start({ ...host('voter'), init: true, program: OLD_FLEETD })
  const [old, ctl] = [operator(OLD_FLEETCTL, box, voter), operator(FLEETCTL, box, voter)]
  const { token } = await ctl.json<{ token: string }>('invite', '--tag', 'aws:zone=a')
  const next = await box.start({ ...host('next'), join: [token], flags: ['--tag', 'k8s.io/role=node'] })
  await box.start({ ...host('late'), join: [token], program: OLD_FLEETD })
  const own = operator(FLEETCTL, box, next)
  await membersThat(own, 2, member => isAlive(member) && member.tags['aws:zone'] === 'a')
  await own.json('tags', '--set', 'team/name=shop', '--set', 'rack=7')
  expect((await own.run('tags', '--delete', 'aws:zone')).stderr).toContain('the invite requires the tag aws:zone=a')
  await membersThat(old, 1, member => isAlive(member) && member.tags.rack === '7')
  await membersThat(own, 3, member => isAlive(member) && member.layers.length === 1)

  await buildApp(own, writeApp(box, 'v1'), 'v1')
  await own.json(...rolloutOf('v1', '--strategy', 'at-once', '--analysis', '200ms', '--select', 'aws:zone=a'))
  // Ignore the host named `voter`. Although the plan does not select that host, it installs v1 after the rollout
  // because its layer is empty.
  await membersThat(old, 2, member => member.name !== 'voter' && serves('v1')(member))
  expect(await old.json('rollout', 'status', '--group', 'web')).toMatchObject({ total: 2, failed: 0 })
  expect(voter.log()).not.toContain('document-refused')

  const downgraded = await next.restart({ program: OLD_FLEETD, flags: [] })
  expect(await operator(OLD_FLEETCTL, box, downgraded).json('tags')).toEqual({ tags: { rack: '7' } })
  const upgraded = await downgraded.restart({ program: FLEETD, flags: ['--tag', 'k8s.io/role=node'] })
  expect(await upgraded.json('tags')).toMatchObject({ tags: { 'team/name': 'shop', 'k8s.io/role': 'node' } })
})

test('gossips large tags to a 0.1 node, and rejects tags whose total size is over the limit', async () => {
  const full = Object.fromEntries(Array.from({ length: 14 }, (_, at) => [`t${at + 10}`, 'x'.repeat(481)]))
  const extra = { a: 'x'.repeat(451), b: 'x'.repeat(452) }
  const over = { ...full, ...extra }
  const message = 'keys and values take 7681 bytes together, over the limit of 7680'
  const flags = Object.entries(full).flatMap(([key, value]) => ['--tag', `${key}=${value}`])
  const [first, next] = await box.fleet(2, at => (at === 0 ? { program: OLD_FLEETD } : { flags }))
  await membersThat(operator(OLD_FLEETCTL, box, first!), 1, ({ tags }) => Object.keys(tags).length === 14)
  expect((await next!.ctl('tags', '--set', `a=${extra.a}`, '--set', `b=${extra.b}`)).stderr).toContain(message)

  const file = join(box.dir, 'over.yaml')
  writeFileSync(file, stringify({ tag: over }))
  for (const check of [['--check-config'], []]) {
    const args = ['--config', file, '--data-dir', join(box.dir, 'over'), '--listen', '127.0.0.1:0', '--no-mdns']
    const { status, stderr } = spawnSync(FLEETD, [...args, ...check], { encoding: 'utf8', timeout: 30_000 })
    expect([status, stderr]).toEqual([2, expect.stringContaining(message)])
  }

  // A configuration reload must count tags that were set at run time towards the size limit.
  const plain = await next!.restart({ flags: [] })
  await plain.json('tags', ...flags.map(flag => (flag === '--tag' ? '--set' : flag)))
  writeFileSync(join(box.dir, 'n1.yaml'), stringify({ tag: extra }))
  plain.kill('SIGHUP')
  await eventually('the reload to be refused', () => plain.log().includes(message), { seen: plain.log })
})
