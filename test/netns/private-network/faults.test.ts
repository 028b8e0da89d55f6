import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { deploy, expectExit, writeFiles } from '../../process/deploy/fleet.ts'
import { runWithin, spawnWithin } from '../../support/isolated-host.ts'
import { lacks } from '../../support/needs.ts'
import { allSeeAlive } from '../support.ts'
import { answering, type Machine, NOBODY, SITE_NEEDS, Site, SOON, STOP_GUARD } from './site.ts'

const CHECK = { interval: '1s', timeout: '5s' }
const ECHO = { network: 'private', services: { echo: { port: 7 } }, checks: [{ tcp: 7, ...CHECK }] }
const KILL_PROGRAMS = `pkill -KILL --ns $$ --nslist net -f '^busybox httpd'`
const PATIENTLY = { ...SOON, timeout: 90_000 }

describe.skipIf(lacks(...SITE_NEEDS))('the private network under faults', () => {
  let site: Site
  let [a, b, c] = [] as Machine[]

  /**
   * Deploys a service that answers with its name, and does so on the private port 81 too. On a it is a program, and
   * elsewhere a container.
   */
  async function offer(name: string, host: Machine) {
    const services = { [name]: { port: 80 } }
    if (host !== a) {
      const run = { network: 'private', services, checks: [{ tcp: 80, ...CHECK }] }
      const { script, files } = answering(80, name)
      return site.deploy({ name, hosts: [host.name], script: `httpd -p 81 -h /www; ${script}`, files, run })
    }
    const directory = writeFiles(join(site.box.dir, 'apps', name), { 'www/index.html': name })
    const command =
      'busybox httpd -f -p $FLEET_PRIVATE_ADDRESS:81 -h www & exec busybox httpd -f -p $FLEET_PRIVATE_ADDRESS:80 -h www'
    const run = { network: 'private', command, services, checks: [{ tcp: '${FLEET_PRIVATE_ADDRESS}:80', ...CHECK }] }
    return deploy(a.daemon, directory, { name, placement: { hosts: [host.name] }, run })
  }

  async function untilAllReachEachOther(hosts = [a, b, c]): Promise<void> {
    for (const from of hosts)
      for (const { name } of hosts)
        await expect
          .poll(() => from.get(`http://on-${name}.service.fleet/`), {
            ...PATIENTLY,
            message: `${from.name} to ${name}`,
          })
          .toBe(`on-${name}`)
  }

  const doctorSays = async (): Promise<string> => (await a.daemon.ctl('doctor')).stdout
  const stateFile = ({ daemon }: Machine): string => join(daemon.dir, 'network.json')

  const instanceOn = (host: Machine): string =>
    host.sh(`getent hosts instances.on-${host.name}.on-${host.name}.stack.fleet`).split(' ')[0]!

  /** The prefix that runs one of the host's programs in the network of an app's container. */
  function inside(host: Machine, app: string): string[] {
    const engine = host === b ? 'podman' : 'docker'
    const pid = host.sh(`${engine} inspect --format={{.State.Pid}} $(${engine} ps -qf name=${app})`).trim()
    return ['nsenter', `--target=${pid}`, '--net']
  }

  async function cutPower(host: Machine): Promise<void> {
    host.daemon.kill('SIGKILL')
    await host.daemon.exited()
    const engine = { b: 'podman rm --all --force --time=0', c: 'docker rm --force $(docker ps --quiet)' }[host.name]
    host.sh(`${engine ?? KILL_PROGRAMS}
      ${STOP_GUARD}
      ip link del fleetd-wg; nft delete table ip fleetd; ip route flush proto 194; ip address flush dev lo label lo:fleetd`)
  }

  /** Starts a stopped daemon on a read-only disk, which becomes writable again after `work`. */
  async function inStandby(host: Machine, work: () => Promise<void>): Promise<void> {
    const { dir } = host.daemon
    host.sh(`mountpoint -q ${dir} || mount --bind ${dir} ${dir}; mount -o remount,bind,ro ${dir}`)
    const ready = host.daemon.restart()
    try {
      await work()
    } finally {
      host.sh(`mount -o remount,bind,rw ${dir}`)
      host.daemon = await ready
    }
    expect(host.daemon.log()).toContain('"event":"standby"')
    await untilAllReachEachOther()
  }

  beforeAll(async () => {
    site = await Site.create()
    a = await site.join(await site.plug('a', 'program'))
    b = await site.join(await site.plug('b', 'podman'))
    c = await site.join(await site.plug('c', 'docker'))
    // Like ufw with its defaults, and the ports that the manual names. The policy comes last, as does the VPN's route
    // below, so that no host is cut off meanwhile.
    for (const host of [a, b])
      host.sh(`iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
        iptables -A INPUT -p tcp --dport 7946 -j ACCEPT; iptables -P FORWARD DROP; iptables -P INPUT DROP`)
    // Like wg-quick with a default route, on a host that filters by reverse path.
    b.sh(`ip link add vpn up type veth peer name vpn-peer; ip link set vpn-peer up
      ip rule add not fwmark 51820 table 51820; ip rule add table main suppress_prefixlength 0
      ip route add default dev vpn table 51820
      sysctl -qw net.ipv4.conf.all.rp_filter=1 net.ipv4.conf.all.src_valid_mark=1`)
    await allSeeAlive([a, b, c].map(({ daemon }) => daemon))
  })
  afterAll(() => site?.close())

  test('a route that the range would hide is named before anything changes', async () => {
    a.sh('ip route add 10.0.0.0/8 via 192.0.2.254')
    expect(await offer('on-a', a)).toMatchObject({
      code: 5,
      stderr: expect.stringMatching(/a: .*route to 10.0.0.0\/8; set network.range/),
    })
    a.sh('ip route del 10.0.0.0/8')
    expect(a.sh('nft list tables; ip link')).not.toMatch(/table ip fleetd|fleetd-wg/)
  })

  test('hosts reach each other beside a VPN and a firewall that drops by default', async () => {
    for (const result of await Promise.all([a, b, c].map(host => offer(`on-${host.name}`, host)))) expectExit(result, 0)
    await untilAllReachEachOther()
  })

  test('after a power cut, two hosts find each other with no quorum', async () => {
    const before = [b, c].map(host => JSON.parse(readFileSync(stateFile(host), 'utf8')).blocks)
    const healthyPeersOf = ({ daemon }: Machine): number =>
      JSON.parse(readFileSync(join(daemon.dir, 'network-peers.json'), 'utf8')).filter(
        peer => peer.network.apps[0]?.services[0]?.isHealthy,
      ).length
    await expect.poll(() => [b, c].map(healthyPeersOf), SOON).toEqual([2, 2])
    for (const host of [a, b, c]) await cutPower(host)
    // The daemons cannot gossip either, so they have only what they stored.
    c.sh('iptables -I INPUT -p tcp --dport 7946 -j DROP; iptables -I OUTPUT -p tcp --dport 7946 -j DROP')
    for (const host of [b, c]) host.daemon = await host.daemon.restart()
    await untilAllReachEachOther([b, c])
    expect([b, c].map(host => JSON.parse(readFileSync(stateFile(host), 'utf8')).blocks)).toEqual(before)
    c.sh('iptables -D INPUT -p tcp --dport 7946 -j DROP; iptables -D OUTPUT -p tcp --dport 7946 -j DROP')
    a.daemon = await a.daemon.restart()
    await untilAllReachEachOther()
  })

  test('a host that boots with a read-only disk starts its private apps, and the others reach them', async () => {
    const url = `http://${instanceOn(a)}`
    await cutPower(a)
    await inStandby(a, async () => {
      await expect.poll(() => b.get(`${url}/`, ...NOBODY), SOON).toBe('on-a')
      expect(await b.get(`${url}:81/`, ...NOBODY)).toBe('')
    })
  })

  test('a daemon that restarts with a read-only disk does not go back to the peers that it stored last', async () => {
    const url = `http://${instanceOn(a)}/`
    a.daemon.kill('SIGKILL')
    await a.daemon.exited()
    writeFileSync(join(a.daemon.dir, 'network-peers.json'), '[]')
    a.sh(KILL_PROGRAMS)
    // Each round of repairs logs this, and the second is the first that could replace the rules.
    const rounds = (): number =>
      readFileSync(join(site.box.dir, 'a.log'), 'utf8').split("cannot save the private network's state").length
    const before = rounds()
    await inStandby(a, async () => {
      await expect.poll(rounds, SOON).toBeGreaterThan(before + 2)
      await expect.poll(() => b.get(url, ...NOBODY), SOON).toBe('on-a')
    })
  })

  test('it follows a host whose address changes', async () => {
    c.sh(`ip address del ${c.address}/24 dev eth0; ip address add 192.0.2.77/24 dev eth0`)
    await untilAllReachEachOther()
  })

  test('it reaches a host behind NAT', async () => {
    const router = await site.plug('router', 'program')
    const hidden = await site.plug('hidden', 'program')
    runWithin(site.lan.within, 'sh', '-ec', `ip link set dev hidden nomaster netns ${router.pid}`)
    router.sh(`ip address add 172.31.0.1/24 dev hidden; ip link set dev hidden up; sysctl -qw net.ipv4.ip_forward=1
      iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE --random`)
    hidden.sh('ip address flush dev eth0; ip address add 172.31.0.2/24 dev eth0; ip route add default via 172.31.0.1')
    await site.join(hidden)
    const directory = writeFiles(join(site.box.dir, 'apps/on-hidden'), { 'www/index.html': 'on-hidden' })
    const run = {
      network: 'private',
      command: 'exec busybox httpd -f -p 80 -h www',
      services: { 'on-hidden': { port: 80 } },
    }
    await allSeeAlive([a, b, c, hidden].map(({ daemon }) => daemon))
    expectExit(await deploy(a.daemon, directory, { name: 'on-hidden', placement: { hosts: ['hidden'] }, run }), 0)
    await untilAllReachEachOther([b, hidden])

    expectExit(await hidden.daemon.ctl('leave'), 0)
    await hidden.daemon.exited()
    expect(hidden.sh('nft list tables; ip address; ip route')).not.toMatch(
      /table ip fleetd|fleetd-wg|lo:fleetd|proto 194/,
    )
  })

  test('two hosts that have chosen the same block while they were apart part ways', async () => {
    for (const host of [b, c]) await cutPower(host)
    const [ofB, ofC] = [b, c].map(host => JSON.parse(readFileSync(stateFile(host), 'utf8')))
    const attachments = [{ ...ofC.attachments[0], subnet: ofB.attachments[0].subnet }]
    writeFileSync(stateFile(c), JSON.stringify({ ...ofC, blocks: ofB.blocks, attachments }))
    for (const { daemon } of [b, c]) writeFileSync(join(daemon.dir, 'network-peers.json'), '[]')
    runWithin(site.lan.within, 'ip', 'link', 'set', 'dev', 'c', 'nomaster')
    for (const host of [b, c]) host.daemon = await host.daemon.restart()
    for (const host of [b, c]) await untilAllReachEachOther([host])
    expect(instanceOn(c)).toBe(instanceOn(b))

    runWithin(site.lan.within, 'ip', 'link', 'set', 'dev', 'c', 'master', 'lan')
    await untilAllReachEachOther()
    expect(instanceOn(c)).not.toBe(instanceOn(b))
    expect([b, c].filter(({ daemon }) => daemon.log().includes('block-lost'))).toHaveLength(1)
  })

  test('doctor names a pair of hosts whose path loses large packets, or all', async () => {
    b.sh(
      `nft 'table ip path { chain in { type filter hook prerouting priority -400; ip saddr ${a.address} udp dport 7946 ip length > 1300 drop; }; }'`,
    )
    a.daemon = await a.daemon.restart()
    await expect
      .poll(doctorSays, { ...PATIENTLY, interval: 2_000 })
      .toMatch(/a: packets of 1420 bytes do not reach b .* network.mtu/)
    b.sh(`nft add rule ip path in ip saddr ${a.address} udp dport 7946 drop`)
    await expect
      .poll(doctorSays, { ...PATIENTLY, interval: 2_000 })
      .toMatch(/a: the private network does not reach b; allow UDP port 7946/)
    b.sh('nft delete table ip path')
    await expect.poll(doctorSays, { ...PATIENTLY, interval: 2_000 }).not.toContain('private network')
  })

  test('private ports stay closed and connections stay open if the ruleset is flushed while no daemon runs', async () => {
    expectExit(await site.deploy({ name: 'echo', hosts: ['b'], script: 'busybox nc -ll -p 7 -e cat', run: ECHO }), 0)
    const hosts = [a, b, c]
    const [addresses, outsider] = [hosts.map(instanceOn), await site.plug('outsider', 'program')]
    for (const [at, host] of hosts.entries()) {
      const gateway = /inet (\S+)\//.exec(host.sh('ip -4 address show dev eth0'))![1]
      outsider.sh(`ip route add ${addresses[at]} via ${gateway}`)
    }
    const [inEcho, inC] = [inside(b, 'echo'), inside(c, 'on-c')]
    const client = spawnWithin(
      c.within,
      ...inC,
      'busybox',
      'nc',
      c.sh('getent hosts echo.service.fleet').split(' ')[0]!,
      '7',
    )
    const echoes = async (text: string): Promise<void> => {
      client.stdin!.write(text)
      expect(String((await once(client.stdout!, 'data', { signal: AbortSignal.timeout(SOON.timeout) }))[0])).toBe(text)
    }
    await echoes('before')
    for (const { daemon } of hosts) daemon.kill('SIGKILL')
    await Promise.all(hosts.map(({ daemon }) => daemon.exited()))
    const flush = (host: Machine): string => host.sh('iptables-save >/run/iptables; nft flush ruleset')

    // Nothing vouches for the source addresses of a host that has lost its table.
    flush(c)
    const intoTunnel = await c.get(`http://${addresses[1]}/`, ...NOBODY)
    for (const host of [a, b]) flush(host)
    const answers = hosts.map(async (host, at) => {
      const url = `http://${addresses[at]}:81/`
      const [root, user, lan, stack] = await Promise.all([
        host.get(url),
        host.get(url, ...NOBODY),
        outsider.get(url),
        b.get(url, ...inEcho),
      ])
      return { root, user, lan, stack }
    })
    expect
      .soft(await Promise.all(answers))
      .toEqual(hosts.map(({ name }) => ({ root: `on-${name}`, user: '', lan: '', stack: '' })))
    expect.soft(intoTunnel).toBe('')
    await echoes('after')
    client.kill()

    for (const host of hosts) host.sh('iptables-restore </run/iptables')
    for (const host of hosts) host.daemon = await host.daemon.restart()
    await untilAllReachEachOther()
    expectExit(await a.daemon.ctl('undeploy', 'echo'), 0)
  })

  test('an emptied table and a guard whose process was killed are restored', async () => {
    a.sh(`${STOP_GUARD}; nft flush table ip fleetd`)
    await expect.poll(() => a.sh('nft list ruleset'), SOON).toMatch(/goto admit.*table ip fleetd-guard/s)
    expect(await a.get(`http://${instanceOn(a)}:81/`, ...NOBODY)).toBe('')
  })

  test('nothing is left once the last app is undeployed', async () => {
    for (const app of ['on-a', 'on-b', 'on-c']) expectExit(await a.daemon.ctl('undeploy', app), 0)
    const traces = ({ name, sh }: Machine): string =>
      sh(
        `nft list tables; ip address; ip route; iptables -S; ${{ b: 'podman network ls', c: 'docker network ls' }[name] ?? ''}`,
      )
    for (const host of [a, b, c])
      await expect
        .poll(() => traces(host), SOON)
        .not.toMatch(/table ip fleetd|fleetd-wg|lo:fleetd|proto 194|0x1000000|fleetd-10-/)
  })
})
