import { once } from 'node:events'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import { deploy, expectExit, PATIENT, writeFiles } from '../../process/deploy/fleet.ts'
import { FULL } from '../../support/full.ts'
import { spawnWithin } from '../../support/isolated-host.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { type Machine, SITE_NEEDS, Site, SOON } from '../private-network/site.ts'
import { allSeeAlive } from '../support.ts'
import { authorityOn, CADDY, curl, SERVER, serialAt } from './support.ts'

const HOSTS = FULL ? 6 : 4
const ORDER = 'Added order'

describe.skipIf(lacks(...SITE_NEEDS, 'caddy', 'pebble', 'openssl'))('many ingress hosts', () => {
  let site: Site
  let hosts: Machine[] = []
  let outside: Machine
  let authority: ReturnType<typeof authorityOn>
  let trust: string

  const ctl = (...args: string[]) => hosts[0]!.daemon.ctl(...args)
  const serials = async (name: string) => [...new Set(await Promise.all(hosts.map(to => serialAt(outside, to, name))))]
  const everyAnswer = async (url: string) => [
    ...new Set(await Promise.all(hosts.map(to => curl(outside, to, url, trust)))),
  ]
  const orderersOf = (name: string): Machine[] =>
    site.machines.filter(({ daemon }) => daemon?.log().includes(`obtained a certificate for ${name}`))
  const pointAt = (host: Machine, name: string) => outside.sh(`echo '${host.address} ${name}' >>/etc/hosts`)

  function deployApp(name: string, ...domains: string[]) {
    const directory = writeFiles(join(site.box.dir, 'apps', name), { 'server.js': SERVER, 'package.json': '{}' })
    const run = {
      command: [process.execPath, 'server.js'],
      network: 'private',
      env: { NAME: name },
      checks: [{ http: 'http://${FLEET_PRIVATE_ADDRESS}:3000/', timeout: '5s' }],
      services: { [name]: { port: 3000 } },
      domains,
    }
    return deploy(hosts[0]!.daemon, directory, { name, placement: { hosts: ['h0'] }, run })
  }

  beforeAll(async () => {
    site = await Site.create()
    for (let count = 0; count < HOSTS; count++) hosts.push(await site.plug(`h${count}`, 'program'))
    await site.join(hosts[0]!)
    await Promise.all(hosts.slice(1).map(host => site.join(host)))
    await allSeeAlive(hosts.map(({ daemon }) => daemon))
    outside = await site.plug('outside', 'program')
    authority = authorityOn(outside, site.box.dir)
    trust = await authority.startPebble()
    const file = { name: 'ingress', source: CADDY, run: { ingress: { acme: authority.acme } }, rollout: PATIENT }
    expectExit(await deploy(hosts[0]!.daemon, join(site.box.dir, 'ingress'), file), 0)
  })
  afterAll(async () => {
    await authority?.stop()
    await site?.close()
  })

  test('make one order for a name, also when one of them is replaced twice', async () => {
    pointAt(hosts[2]!, 'shop.example.com')
    const result = await deployApp('shop', 'shop.example.com')
    expectExit(result, 0)
    expect(result.stdout).toMatch(/^https:\/\/shop\.example\.com$/m)
    expect(await everyAnswer('https://shop.example.com/cart')).toEqual(['shop /cart'])
    const [serial] = await serials('shop.example.com')

    for (const name of ['h6', 'h7']) {
      expectExit(await hosts.pop()!.daemon.ctl('leave'), 0)
      hosts.push(await site.join(await site.plug(name, 'program')))
      await expect.poll(() => everyAnswer('https://shop.example.com/'), SOON).toEqual(['shop /'])
    }
    expect(await serials('shop.example.com')).toEqual([serial])
    expect(authority.count(ORDER)).toBe(1)
  })

  test("adding and removing a domain cuts no other app's WebSocket", async () => {
    const target = ['-connect', `${hosts[1]!.address}:443`, '-servername', 'shop.example.com']
    const client = spawnWithin(
      outside.within,
      'sh',
      '-c',
      `exec openssl s_client -quiet ${target.join(' ')} 2>/dev/null`,
    )
    const reply = async (text: string): Promise<string> => {
      client.stdin!.write(text)
      return String((await Promise.race([once(client.stdout!, 'data'), once(client, 'exit')]))[0])
    }
    const handshake = 'GET / HTTP/1.1\r\nHost: shop.example.com\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n'
    expect(await reply(handshake)).toContain('101 Switching Protocols')

    pointAt(hosts[3]!, 'blog.example.com')
    const added = await deployApp('blog', 'blog.example.com', 'shop.example.com/blog')
    expect(added.stdout, added.stderr).toContain('https://blog.example.com\nhttps://shop.example.com/blog\n')
    expect(await everyAnswer('https://blog.example.com/')).toEqual(['blog /'])
    expect(await everyAnswer('https://shop.example.com/blog/1')).toEqual(['blog /blog/1'])
    expect(await reply('still open')).toBe('still open')

    expectExit(await ctl('undeploy', 'blog'), 0)
    await expect.poll(() => everyAnswer('https://shop.example.com/blog/1'), SOON).toEqual(['shop /blog/1'])
    expect(await reply('and again')).toBe('and again')
    client.kill()
    expect(authority.count(ORDER)).toBe(2)
  })

  test.runIf(FULL)(
    'a name that does not lead to the ingress is a problem, until it does and the app is restarted',
    async () => {
      const result = await deployApp('wiki', 'wiki.example.com')
      expectExit(result, 0)
      const problem =
        /https:\/\/wiki\.example\.com: it has no certificate: .*wiki\.example\.com.*the next attempt is at/
      expect(result.stderr).toMatch(problem)
      expect((await ctl('status')).stdout).toMatch(problem)
      expect(await ctl('doctor')).toMatchObject({ code: 1, stdout: expect.stringContaining('it has no certificate') })

      pointAt(hosts[0]!, 'wiki.example.com')
      // Go reads /etc/hosts at most every five seconds, and so does pebble.
      await expect
        .poll(
          async () =>
            (await ctl('restart', 'wiki')) && curl(outside, hosts.at(-1)!, 'https://wiki.example.com/', trust),
          SOON,
        )
        .toBe('wiki /')
    },
  )

  test.runIf(FULL)('an answer of 429 is a problem, and holds back the whole group', async () => {
    await authority.startRateLimited()
    const result = await deployApp('wiki', 'wiki.example.com', 'news.example.com')
    expect(result.stderr).toContain('limits orders (429): too many certificates already issued')
    expectExit(await ctl('restart', 'wiki'), 0)
    const { apps } = await hosts[2]!.daemon.json<{ apps: AppView[] }>('status', 'wiki')
    expect(apps[0]!.domains!.map(({ state }) => state)).toEqual(['ready', 'failing'])
    expect(authority.count('request')).toBe(1)
  })

  test('a certificate is renewed when the host that ordered it is gone', async () => {
    await authority.startPebble(45)
    for (const host of hosts) pointAt(host, 'short.example.com')
    expectExit(await deployApp('wiki', 'short.example.com'), 0)
    const [first] = await serials('short.example.com')
    const [orderer, ...others] = orderersOf('short.example.com')
    expect([first, others]).toEqual([expect.stringMatching(/\w/), []])

    orderer!.daemon.kill('SIGKILL')
    orderer!.sh('ip link set eth0 down')
    hosts = hosts.filter(host => host !== orderer)
    outside.sh(`grep -v short /etc/hosts >/run/hosts; cat /run/hosts >/etc/hosts`)
    pointAt(hosts[0]!, 'short.example.com')
    await eventually(
      'a new certificate on every host',
      async () => {
        const [serial, ...more] = await serials('short.example.com')
        return serial !== first && serial !== '' && more.length === 0
      },
      { seconds: 120 },
    )
    expect(authority.count(ORDER)).toBe(2)
  })
})
