import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { deploy, expectExit, PATIENT, writeFiles } from '../../process/deploy/fleet.ts'
import { hostProgram } from '../../support/containers.ts'
import { FULL } from '../../support/full.ts'
import { runWithin, spawnWithin } from '../../support/isolated-host.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { allSeeAlive } from '../support.ts'
import { answering, type Machine, NOBODY, SITE_NEEDS, Site, SOON } from './site.ts'

const CHECK = { interval: '1s', timeout: '5s' }

/** nginx looks `db` up once, when it starts. */
const NGINX = `daemon off; master_process off; user root; pid /tmp/pid; error_log stderr; events {}
http {
  access_log off;
  ${['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path /tmp;`).join(' ')}
  server { listen 3000; location / { proxy_pass http://db:5432; } location /up { return 200; } }
}`

describe.skipIf(lacks(...SITE_NEEDS, 'nginx', 'tcpdump', 'socat'))('two stacks on three hosts', () => {
  let site: Site
  let [a, b, c] = [] as Machine[]

  const deployDb = (stack: string, host: string) =>
    site.deploy({
      stack,
      name: 'db',
      hosts: [host],
      files: answering(5432, `rows of ${stack}`).files,
      script: 'busybox nc -ll -p 7 -e cat & httpd -f -p 5432 -h /www',
      run: { checks: [{ tcp: 5432, ...CHECK }] },
    })

  function deployWeb(stack: string, host: string, port: number) {
    const libraries = { ...hostProgram('/usr/sbin/nginx'), 'etc/nsswitch.conf': 'hosts: files dns\n' }
    const run = {
      ports: [`${port}:3000`],
      services: { [stack]: { port: 3000 } },
      checks: [{ http: 'http://localhost:3000/up', ...CHECK }],
      writable: ['tmp'],
    }
    const files = { ...libraries, 'nginx.conf': NGINX }
    const preDeploy = 'busybox wget -qO- http://db:5432/'
    return site.deploy({
      stack,
      name: 'web',
      hosts: [host],
      files,
      script: '/usr/sbin/nginx -e stderr -c /nginx.conf',
      run,
      preDeploy,
    })
  }

  const addressOfDb = (host: Machine, stack: string): string =>
    host.sh(`getent hosts instances.db.${stack}.stack.fleet`).split(' ')[0]!

  beforeAll(async () => {
    site = await Site.create()
    a = await site.join(await site.plug('a', 'podman'))
    b = await site.join(await site.plug('b', 'docker'))
    c = await site.join(await site.plug('c', 'docker'))
    await allSeeAlive([a, b, c].map(({ daemon }) => daemon))
    for (const result of await Promise.all([deployDb('shop', 'b'), deployDb('blog', 'a')])) expectExit(result, 0)
    for (const result of await Promise.all([deployWeb('shop', 'a', 8080), deployWeb('blog', 'b', 8081)]))
      expectExit(result, 0)
  })
  afterAll(() => site?.close())

  test('each web app reaches its own db on another host, and no plain text crosses the LAN', async () => {
    const file = join(site.box.dir, 'lan.pcap')
    const capture = spawnWithin(
      site.lan.within,
      'sh',
      '-c',
      `exec tcpdump -Z root -U --immediate-mode -i a -w ${file} 2>&1`,
    )
    await once(capture.stdout!, 'data')
    expect(await a.get('http://127.0.0.1:8080/')).toBe('rows of shop')
    expect(await b.get('http://127.0.0.1:8081/')).toBe('rows of blog')
    // The same text over a published port shows that the capture would see it.
    expect(await c.get(`http://${a.address}:8080/?published`)).toBe('rows of shop')
    await expect.poll(() => readFileSync(file, 'latin1'), SOON).toContain('rows of shop')
    capture.kill()
    expect(readFileSync(file, 'latin1').match(/rows of (shop|blog)/g)).toEqual(['rows of shop'])
  })

  test('another stack reaches a service, but no other port, on the same host or another', async () => {
    expect(await site.getFrom('blog-web', 'http://shop.service.web.fleet:3000/')).toBe('rows of shop')
    expect(await site.getFrom('blog-db', 'http://shop.service.web.fleet:3000/')).toBe('rows of shop')
    const url = `http://${addressOfDb(a, 'shop')}:5432/`
    expect(await site.getFrom('shop-web', url)).toBe('rows of shop')
    for (const app of ['blog-web', 'blog-db']) expect(await site.getFrom(app, url), app).toBe('')
    expect(await site.getFrom('blog-web', 'http://db.shop.stack.fleet:5432/')).toBe('')
  })

  test("a host's own programs reach only services, also if they borrow an app's address", async () => {
    const db = addressOfDb(a, 'shop')
    for (const host of [a, b, c]) {
      expect(await host.get('http://shop.service.web.fleet:3000/', ...NOBODY), host.name).toBe('rows of shop')
      expect(await host.get(`http://${db}:5432/`, ...NOBODY), host.name).toBe('')
    }
    const gateway = a
      .sh('getent hosts instances.web.shop.stack.fleet')
      .split(' ')[0]!
      .replace(/\d+$/, last => `${Number(last) - 1}`)
    const borrowing = (url: string) =>
      a.sh(`${NOBODY.join(' ')} curl -s --noproxy '*' --max-time 2 --interface ${gateway} ${url} || true`)
    expect(borrowing('http://blog.service.web.fleet:3000/')).toBe('rows of blog')
    expect(borrowing(`http://${db}:5432/`)).toBe('')
  })

  test('an outsider and a host of another group reach nothing but published ports', async () => {
    const other = await site.join(await site.plug('other', 'program'), { group: 'staging' })
    const [db, web] = [addressOfDb(a, 'blog'), a.sh('getent hosts instances.web.shop.stack.fleet').split(' ')[0]]
    const stable = a.sh('getent hosts db.blog.stack.fleet').split(' ')[0]
    for (const machine of [other, await site.plug('outsider', 'program')]) {
      machine.sh(`ip route add 10.48.0.0/12 via ${a.address}`)
      expect(await machine.get(`http://${a.address}:8080/`)).toBe('rows of shop')
      const targets = [
        `${db}:5432`,
        `${stable}:5432`,
        `${web}:3000`,
        `${addressOfDb(a, 'shop')}:5432`,
        `${a.address}:5432`,
      ]
      expect(await Promise.all(targets.map(target => machine.get(`http://${target}/`)))).toEqual(targets.map(() => ''))
    }
    expect(other.sh('ip -o link; nft list tables')).not.toMatch(/fleetd-wg|table ip fleetd/)
  })

  test.runIf(FULL)('a program joins a stack, under a user of its own', async () => {
    const directory = writeFiles(join(site.box.dir, 'apps/admin'), { 'www/index.html': 'admin' })
    const run = {
      command: 'exec busybox httpd -f -p $FLEET_PRIVATE_ADDRESS:80 -h www',
      checks: [{ http: 'http://${FLEET_PRIVATE_ADDRESS}/', ...CHECK }],
    }
    const file = { stack: 'shop', name: 'admin', group: 'web', placement: { hosts: ['c'] }, run }
    for (const version of ['v1', 'v2']) {
      const rollout = { ...PATIENT, order: 'start-first' }
      expectExit(await deploy(a.daemon, directory, { ...file, rollout }, '--version', version), 0)
      expect(await site.getFrom('shop-web', 'http://admin/')).toBe('admin')
    }
    expect(await site.getFrom('shop-admin', 'http://db:5432/')).toBe('rows of shop')
    const url = `http://${c.sh('getent hosts instances.admin.shop.stack.fleet').split(' ')[0]}/`
    expect([await c.get(url), await c.get(url, ...NOBODY), await site.getFrom('blog-web', url)]).toEqual([
      'admin',
      '',
      '',
    ])
    expect(await c.get('http://db.shop.stack.fleet:5432/', ...NOBODY)).toBe('')
  })

  test.runIf(FULL)('neither IPv6 nor multicast leads into a container', async () => {
    const script = '/usr/bin/socat UDP-RECVFROM:5353,fork SYSTEM:"cat >/dev/null; echo heard"'
    const files = hostProgram('/usr/bin/socat')
    expectExit(await site.deploy({ stack: 'blog', name: 'mdns', hosts: ['a', 'b'], script, files }), 0)
    for (const [host, engine] of [
      [a, 'podman'],
      [b, 'docker'],
    ] as const) {
      const inside = (command: string): string =>
        host.sh(`${engine} exec $(${engine} ps -qf name=blog-mdns) ${command}`)
      expect(inside('busybox ip -6 address show dev eth0'), engine).not.toContain('inet6')
      const gateway = /via (\S+)/.exec(inside('busybox ip route'))![1]
      const shout = (...user: string[]): string =>
        host.sh(
          `echo hello | ${user.join(' ')} socat - UDP-DATAGRAM:224.0.0.1:5353,ip-multicast-if=${gateway},bind=${host.address} 2>/dev/null || true`,
        )
      await expect.poll(() => [shout().trim(), shout(...NOBODY)], SOON).toEqual(['heard', ''])
    }
  })

  test('without the tunnel, the LAN can neither pose as a stack nor read it', async () => {
    const thief = await site.plug('thief', 'program')
    const [db, web] = [addressOfDb(a, 'blog'), b.sh('getent hosts instances.web.blog.stack.fleet').split(' ')[0]]
    thief.sh(`ip address add ${web}/32 dev eth0; ip route add ${db} via ${a.address} src ${web}`)
    const listener = spawnWithin(thief.within, 'socat', 'TCP-LISTEN:3000,fork', 'SYSTEM:echo stolen')
    a.daemon.kill('SIGSTOP')
    a.sh(`ip link del fleetd-wg; ip route replace default via ${thief.address}`)
    const fromDb = `podman exec $(podman ps -qf name=blog-db) busybox nc -w 2 ${web} 3000 2>/dev/null || true`
    const answers = [await thief.get(`http://${db}:5432/`), a.sh(fromDb)]
    a.sh('ip route del default')
    a.daemon.kill('SIGCONT')
    listener.kill()
    expect(answers).toEqual(['', ''])
    await expect.poll(() => b.get('http://127.0.0.1:8081/'), SOON).toBe('rows of blog')
  })

  test.for(['a', 'c'])('published TCP and UDP ports follow a container that starts first on %s', async name => {
    const host = name === 'a' ? a : c
    const release = (version: string, ports = ['8090:80', '8125:8125/udp']) =>
      site.deploy({
        stack: 'stats',
        name,
        hosts: [name],
        files: { ...answering(80, `${version}\n`).files, ...hostProgram('/usr/bin/socat') },
        script: `/usr/bin/socat UDP-RECVFROM:8125,fork SYSTEM:"cat >/dev/null; echo ${version}" & sleep 2; httpd -f -p 80 -h /www`,
        run: { ports, checks: [{ tcp: 80, ...CHECK }] },
        rollout: { order: 'start-first' },
      })
    const overUdp = (): string =>
      b.sh(`echo hit | socat - UDP:${host.address}:8125,sourceport=5555,reuseaddr 2>/dev/null || true`).trim()
    expect(overUdp()).toBe('')
    expectExit(await release('v1'), 0)
    expect(overUdp()).toBe('v1')

    const stop = join(site.box.dir, `stop-${name}`)
    const request = `curl -sS --noproxy '*' --max-time 5 http://${host.address}:8090/ 2>&1`
    const client = spawnWithin(b.within, 'sh', '-c', `until test -e ${stop}; do ${request}; sleep 0.02; done`)
    const answers = client.stdout!.toArray()
    expectExit(await release('v2'), 0)
    writeFileSync(stop, '')
    expect([...new Set((await answers).join('').trim().split('\n'))]).toEqual(['v1', 'v2'])
    expect([overUdp(), await host.get('http://127.0.0.1:8090/')]).toEqual(['v2', 'v2'])

    expect(await release('v3', ['${FLEET_ADDRESS}999:8090:80'])).toMatchObject({ code: 5 })
    expect(await host.get('http://127.0.0.1:8090/')).toBe('v2')
  })

  test('an open connection survives a restart and a kill of every daemon', async () => {
    const web = a.sh('podman ps --format={{.Names}} --filter=name=shop-web').trim()
    const client = spawnWithin(a.within, 'podman', 'exec', '-i', web, 'busybox', 'nc', 'db', '7')
    const service = `http://${c.sh('getent hosts shop.service.web.fleet').split(' ')[0]}:3000/`
    const echoes = async (text: string): Promise<void> => {
      client.stdin!.write(`${text}\n`)
      expect(String((await once(client.stdout!, 'data'))[0])).toBe(`${text}\n`)
      expect(await a.get('http://127.0.0.1:8080/'), text).toBe('rows of shop')
      expect(await c.get(service), text).toBe('rows of shop')
    }
    await echoes('before')
    for (const signal of FULL ? (['SIGTERM', 'SIGKILL'] as const) : (['SIGKILL'] as const)) {
      for (const { daemon } of [a, b, c]) daemon.kill(signal)
      await Promise.all([a, b, c].map(({ daemon }) => daemon.exited()))
      await echoes('with no daemon')
      for (const host of [a, b, c]) {
        host.daemon = await host.daemon.restart()
        await echoes(`with ${host.name}`)
      }
      await allSeeAlive([a, b, c, site.machines[3]!].map(({ daemon }) => daemon))
      await echoes('after')
    }
    client.stdin!.end()
  })

  test('nginx keeps working when its db moves to another host', async () => {
    const before = a.sh('podman ps --quiet --filter=name=shop-web')
    expectExit(await deployDb('shop', 'c'), 0)
    await eventually('the old db to stop', () => !b.sh('docker ps').includes('shop-db'), { seconds: 60 })
    await expect.poll(() => a.get('http://127.0.0.1:8080/'), SOON).toBe('rows of shop')
    expect(a.sh('podman ps --quiet --filter=name=shop-web')).toBe(before)
  })

  test('the rules and routes return after they are flushed', async () => {
    c.sh('nft delete table ip fleetd; ip link del fleetd-wg')
    await expect.poll(() => a.get('http://127.0.0.1:8080/'), SOON).toBe('rows of shop')
    expect(await site.getFrom('blog-web', `http://${addressOfDb(a, 'shop')}:5432/`)).toBe('')
  })

  test('a revoked host reaches nothing, although it keeps its key and its routes', async () => {
    const url = `http://${b.sh('getent hosts shop.service.web.fleet').split(' ')[0]}:3000/`
    expect(await b.get(url)).toBe('rows of shop')
    b.daemon.kill('SIGKILL')
    expectExit(await a.daemon.ctl('revoke', 'b', '--reason', 'stolen'), 0)
    await expect.poll(() => b.get(url), SOON).toBe('')
    expect(runWithin(a.within, 'wg', 'show', 'fleetd-wg', 'endpoints')).not.toContain(b.address)
    expect(await a.get('http://127.0.0.1:8080/')).toBe('rows of shop')
  })
})
