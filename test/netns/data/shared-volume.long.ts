import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { succeeds } from '../../process/data/support.ts'
import { expectExit } from '../../process/deploy/fleet.ts'
import { appView } from '../../process/placement/support.ts'
import { lacks } from '../../support/needs.ts'
import { type Machine, SITE_NEEDS, Site, SOON } from '../private-network/site.ts'

describe.skipIf(lacks(...SITE_NEEDS))('two apps that share a volume and name their host', () => {
  let site: Site
  let first: Machine
  const ctl = (...args: string[]) => succeeds(first.daemon, ...args)
  const deployOn = (host: string, name: string) => {
    const run = { volumes: ['media:/media'], sharedVolumes: ['media'] }
    return site.deploy({ stack: 'shop', name, hosts: [host], script: 'sleep 3600', run })
  }
  async function areWholeOn(host: string): Promise<void> {
    for (const app of ['shop-web', 'shop-worker']) {
      const hosts = async () => (await appView(first.daemon, app)).hosts.map(({ name, health }) => [name, health])
      await expect.poll(hosts, SOON).toEqual([[host, 'passing']])
      expect(await ctl('run', app, '--', 'cat', '/media/upload')).toBe('kept\n')
    }
  }
  beforeAll(async () => {
    site = await Site.create()
    first = await site.join(await site.plug('a', 'podman'))
    await site.join(await site.plug('b', 'docker'))
    for (const name of ['web', 'worker']) expectExit(await deployOn('a', name), 0)
    await ctl('run', 'shop-web', '--', 'sh', '-c', 'echo kept >/media/upload')
  })
  afterAll(() => site.close())

  test('both move when one is deployed to another host', async () => {
    expectExit(await deployOn('b', 'web'), 0)
    await areWholeOn('b')
    expect((await appView(first.daemon, 'shop-worker')).data?.problem).toContain('stays on b')
    expectExit(await deployOn('b', 'worker'), 0)
    expect((await appView(first.daemon, 'shop-worker')).data?.problem).toBeUndefined()
  })

  test('both move with "fleetctl move"', async () => {
    await ctl('move', 'shop-worker', '--to', 'a')
    await areWholeOn('a')
  })
})
