import { expect, onTestFinished, test } from 'vitest'
import { LIMITS } from '../../../protocol/index.ts'
import { sandbox } from '../../support/daemons.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { appView, SOON, testApp } from './support.ts'

test('a host with the maximum number of layers installs another app only after one is removed', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const layers = Object.fromEntries(
    Array.from({ length: LIMITS.layers - 1 }, (_, at) => [`l${at}`, { driver: 'process', command: ['true'] }]),
  )
  const hosts = await webFleet(box, 2, at => (at === 1 ? { layers } : {}))
  const [a, b] = [await testApp(box, hosts, 'a'), await testApp(box, hosts, 'b')]
  await hosts[0].json('tags', '--set', 'a=yes', '--set', 'b=yes')
  expectExit(await a.deploy({ placement: { tags: { a: 'yes' } } }), 0)
  expectExit(await b.deploy({ placement: { tags: { b: 'yes' } } }), 0)
  await hosts[1].json('tags', '--set', 'a=yes')
  await expect.poll(a.answering, SOON).toEqual([0, 1])

  for (const [name, app, other] of [
    ['b', b, 'a'],
    ['a', a, 'b'],
  ] as const) {
    await hosts[1].json('tags', '--set', `${name}=yes`)
    await expect
      .poll(async () => (await hosts[1].ctl('rollout', 'explain', 'n1')).stdout, SOON)
      .toMatch(new RegExp(`unpack ${name}:.*maximum of 128 layers`))
    // The view of an app takes its hosts from the member list, which gets a new tag a moment later than the layer does.
    await expect
      .poll(async () => (await appView(hosts[1], name)).hosts.find(host => host.name === 'n1')?.problem, SOON)
      .toContain('maximum of 128')
    expect(await app.answering()).toEqual([0])
    await hosts[1].json('tags', '--delete', other)
    await expect.poll(app.answering, SOON).toEqual([0, 1])
  }
})
