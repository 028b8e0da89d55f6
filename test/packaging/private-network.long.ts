import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { busyboxImage, hostProgram, STATIC_BUSYBOX, tarOf } from '../support/containers.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import { FULL } from '../support/full.ts'
import { lacks } from '../support/needs.ts'
import {
  CONTAINERS_CONF,
  daemonPid,
  downloadFromMirror,
  fleetctlJson,
  installFromMirror,
  put,
  SET_MODE,
  served,
  unitProperty,
  userOf,
} from './debian-host.ts'

// Runs the private network under the package's unit, on two Debian hosts: alpha with podman and ufw, and beta with
// Docker. Each test depends on the state left by the previous test.

const [ALPHA, BETA] = ['192.0.2.11', '192.0.2.12']
const TOOLS = ['nftables', 'conntrack', 'iproute2', 'wireguard-tools', 'wireguard-go']
const CADDY = '/usr/bin/caddy'
const SOON = { interval: 250 }
const NEEDS = [...DEBIAN_NEEDS, STATIC_BUSYBOX, CADDY, 'curl']
const OUR_RULE = '-m mark --mark 0x1000000/0x1000000 -j ACCEPT'
const OURS = /fleetd|proto 194|0x1000000|\b10\.(4[89]|5\d|6[0-3])\.\d+\.\d+/
const DOCKERS_OWN = /^-A DOCKER /
const AS_NOBODY = ['setpriv', '--reuid=nobody', '--regid=nogroup', '--clear-groups']

const OTHER_VPN = `systemd-run --unit=vpn wireguard-go --foreground wg0
  until wg show wg0; do sleep 0.1; done
  ip link set wg0 up; ip route add 172.30.0.0/16 dev wg0; ip address add 172.31.0.1/32 dev lo; nft add table ip vpn`
/** What the other VPN and ufw have set up. */
const OTHERS_ON_ALPHA = ['172.30.0.0/16 dev wg0', '172.31.0.1/32', 'table ip vpn', 'wg0.sock', '-P INPUT DROP']

const NETWORK_STATE = `ip -br link; ip -4 -o address; ip -4 route; nft list tables; iptables-nft -S; iptables-legacy -S
  ls /run/wireguard; grep -l 1 /proc/sys/net/ipv4/conf/*/route_localnet | sed 's/^/fleetd /'
  for engine in podman docker; do $engine network ls; $engine ps --all; done 2>/dev/null`

/**
 * Sends lines to the first client, and accepts no other. The server speaks, because a packet from the client would
 * restore a lost connection tracking entry and hide the loss.
 */
const TICKER = `busybox nc -l -p 4000 -e sh -c 'while echo tick; do sleep 0.1; done'`
const TICKS = '/dev/shm/ticks'

const networkState = (host: Debian): string => host.attempt('sh', '-c', NETWORK_STATE).output
const leftovers = (host: Debian): string[] =>
  networkState(host)
    .split('\n')
    .filter(line => OURS.test(line))

/** Runs a command among the daemon's mounts. */
const inSandbox = (host: Debian, ...command: string[]): string =>
  host.attempt('nsenter', '--mount', `--target=${daemonPid(host)}`, ...command).output

const get = (host: Debian, url: string): string =>
  host.attempt('timeout', '2', '/root/busybox', 'wget', '-qO-', url).output

describe.skipIf(lacks(...NEEDS))('the private network on Debian', { timeout: 400_000 }, () => {
  const out = mkdtempSync(join(tmpdir(), 'fleetd-packages-'))
  let alpha: Debian
  let beta: Debian

  const hostAdd = (address: string, engine: string): Promise<string> =>
    alpha.shell(`laptop/usr/bin/fleetctl host add root@${address} --package new.deb --engine ${engine}`)
  const fromAlpha = (): string => get(alpha, 'http://on-beta.shop.stack.fleet:3000/')
  const fromBeta = (): string => get(beta, 'http://on-alpha.shop.stack.fleet:3000/')

  /** Deploys a container that ignores SIGTERM, and so outlives a removal while the daemon is stopped. */
  async function deployContainer(host: string): Promise<void> {
    const name = `on-${host}`
    const Cmd = ['sh', '-c', `httpd -f -p 3000 -h /www & ${TICKER} & wait`]
    put(alpha, `root/${name}/image.tar`, await tarOf(await busyboxImage({ 'www/index.html': name }, { Cmd })))
    const run = {
      network: 'private',
      ports: ['8080:3000'],
      services: { [name]: { port: 3000 } },
      checks: [{ tcp: 3000, interval: '1s' }],
      stopTimeout: '1s',
    }
    const file = { name, stack: 'shop', source: 'oci-archive:image.tar', placement: { hosts: [host] }, run }
    // With start-first, fleetd publishes the port instead of the engine.
    const rollout = { order: 'start-first', minHealthy: '1s', deadline: '60s' }
    put(alpha, `root/${name}/deploy.yaml`, stringify({ ...file, rollout }))
    await alpha.shell(`fleetctl deploy ${name}`)
  }

  /** Connects the container of `host` to the ticker of the app `peer`. Returns a count of the lines that have arrived. */
  function connectToTicker(host: Debian, engine: string, peer: string): () => number {
    const container = host.run(engine, 'ps', '--quiet').trim()
    const client = `sleep 3600 | busybox nc ${peer} 4000 >${TICKS}`
    host.run(engine, 'exec', '--detach', container, 'sh', '-c', client)
    return () => Number(host.run(engine, 'exec', container, 'sh', '-c', `touch ${TICKS}; busybox wc -l <${TICKS}`))
  }

  async function copyPackage(version: string): Promise<string> {
    const deb = await makeDeb({ version, architecture: ownArchitecture(), out })
    for (const host of [alpha, beta]) copyFileSync(deb, join(host.root, 'root', basename(deb)))
    return `./${basename(deb)}`
  }

  beforeAll(async () => {
    const deb = await makeDeb({ version: '1.0.0', architecture: ownArchitecture(), out })
    alpha = await bootDebian()
    beta = await bootDebian()
    const onLan = (host: Debian, script: string) =>
      execFileSync('nsenter', ['-t', host.pid(), '-n', 'sh', '-ec', script])
    onLan(alpha, `ip link add eth0 type veth peer name eth0 netns ${beta.pid()}`)
    await alpha.shell('ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519')
    for (const [host, name, address] of [
      [alpha, 'alpha', ALPHA],
      [beta, 'beta', BETA],
    ] as const) {
      onLan(host, `ip address add ${address}/24 dev eth0; ip link set eth0 up`)
      host.run('sh', '-ec', `hostname ${name}; mkdir /dev/net; mknod -m 666 /dev/net/tun c 10 200`)
      put(host, 'etc/resolv.conf', 'nameserver 127.0.0.153\n')
      put(host, 'etc/apt/apt.conf.d/offline', 'Acquire::Retries "0";\n')
      put(host, 'root/.ssh/authorized_keys', readFileSync(join(alpha.root, 'root/.ssh/id_ed25519.pub')))
      copyFileSync('/usr/bin/busybox', join(host.root, 'root/busybox'))
      copyFileSync(deb, join(host.root, 'root/new.deb'))
    }
    await alpha.shell(`ssh-keyscan -t ed25519 ${ALPHA} ${BETA} >.ssh/known_hosts; dpkg-deb -x new.deb laptop`)
    put(alpha, 'etc/containers/containers.conf', CONTAINERS_CONF)
    // With the systemd of Debian 12, ProtectSystem=strict leaves /run writable. The unit must not rely on that.
    put(beta, 'etc/systemd/system/fleetd.service.d/run.conf', '[Service]\nReadOnlyPaths=/run\n')
    installFromMirror(alpha, 'runc', 'ufw')
    downloadFromMirror(alpha, ...TOOLS, 'podman', 'netavark', 'catatonit')
    downloadFromMirror(beta, ...TOOLS, 'docker.io')
  }, 900_000)
  afterAll(async () => {
    await alpha?.close()
    await beta?.close()
    rmSync(out, { recursive: true, force: true })
  })

  test('apt installs no kernel with the package, and needs no mirror for it', () => {
    const { output } = beta.attempt('apt-get', '--simulate', 'install', '/root/new.deb')
    expect(output.match(/^Inst \S+/gm)).toEqual(['Inst fleetd'])
    expect(beta.run('dpkg-deb', '--field', '/root/new.deb', 'Suggests')).toContain(TOOLS.join(', '))
  })

  test('host add installs the network tools and the chosen engine, but no kernel', async () => {
    await hostAdd(ALPHA, 'podman')
    await hostAdd(BETA, 'docker')
    await alpha.shell('fleetctl context use local')
    for (const [host, engine] of [
      [alpha, 'podman'],
      [beta, 'docker'],
    ] as const) {
      host.run('sh', '-ec', `nft --version; ip -V; wg --version; iptables --version; ${engine} info`)
      expect(host.run('dpkg-query', '--show')).not.toMatch(/linux-image|dkms/)
      // This unit would flush the rules of every other program.
      expect(host.attempt('systemctl', 'is-enabled', 'nftables').output).toBe('disabled\n')
    }
  })

  test('containers are reached over the tunnel and on 127.0.0.1, beside ufw, Docker and another VPN', async () => {
    installFromMirror(alpha, 'wireguard-go')
    await alpha.shell(`${OTHER_VPN}; ufw logging off; ufw allow 22/tcp; ufw allow 7946/tcp; ufw --force enable`)
    await deployContainer('alpha')
    await deployContainer('beta')
    await expect.poll(fromAlpha, SOON).toBe('on-beta')
    await expect.poll(fromBeta, SOON).toBe('on-alpha')
    await expect.poll(() => [served(alpha, 8080), served(beta, 8080)], SOON).toEqual(['on-alpha', 'on-beta'])
    for (const host of [alpha, beta])
      expect(host.run('journalctl', '-u', 'fleetd', '-o', 'cat')).not.toContain('the private network is broken')
  })

  // compose-guide.long.ts also has an ingress under the package's unit.
  test.runIf(FULL).for(['container', 'program'])('a domain is served by an ingress that is a %s', async kind => {
    const image = () => busyboxImage(hostProgram(CADDY), { Env: ['PATH=/bin:/usr/bin'], Cmd: ['caddy'] })
    put(alpha, 'root/caddy', kind === 'program' ? readFileSync(CADDY) : await tarOf(await image()), 0o755)
    const run = {
      command: './busybox httpd -f -p $FLEET_PRIVATE_ADDRESS:3000',
      network: 'private',
      services: { site: { port: 3000, drain: '10ms' } },
      checks: [{ tcp: '${FLEET_PRIVATE_ADDRESS}:3000', interval: '1s' }],
      domains: ['site.internal'],
    }
    const file = { name: 'site', source: '.', placement: { hosts: ['beta'] }, run, rollout: { minHealthy: '200ms' } }
    put(alpha, 'root/site/deploy.yaml', stringify(file))
    await alpha.shell('cp busybox site; echo welcome >site/index.html')
    const caddy = kind === 'program' ? './caddy' : 'oci-archive:/root/caddy'
    expect(await alpha.shell(`fleetctl deploy site --caddy ${caddy}`)).toMatch(/^https:\/\/site\.internal$/m)
    for (const host of [alpha, beta]) {
      const curl = 'curl -sk --noproxy * --max-time 9 --connect-to ::127.0.0.1: https://site.internal/'.split(' ')
      expect(String(execFileSync('nsenter', ['-t', host.pid(), '-n', ...curl]))).toBe('welcome\n')
    }
    await alpha.shell('fleetctl undeploy site; fleetctl undeploy ingress')
  })

  test('the daemon can change no other kernel settings, and apps can use none of what it has gained', () => {
    const writable = ['net/ipv4/conf/lo/route_localnet', 'net/ipv4/ip_forward', 'net/ipv6/conf/lo/mtu', 'kernel/panic']
    const canWrite = (...user: string[]): string[] =>
      [
        ...writable.map(name => `/proc/sys/${name}`),
        '/dev/net/tun',
        '/run/wireguard',
        '/run',
        '/run/xtables.lock',
      ].filter(path => inSandbox(beta, ...user, 'sh', '-c', `! /usr/bin/test -w ${path} || echo yes`) === 'yes\n')
    expect(canWrite()).toEqual(['/proc/sys/net/ipv4/conf/lo/route_localnet', '/dev/net/tun', '/run/wireguard'])
    expect(canWrite(...AS_NOBODY)).toEqual([])
  })

  test.runIf(FULL)("the daemon adds its rule with iptables' legacy variant too", async () => {
    beta.run('sh', '-ec', 'iptables-legacy -A INPUT -p tcp --dport 9 -j DROP; rm /run/xtables.lock')
    // As at boot.
    beta.run('systemd-tmpfiles', '--create', '--prefix=/run')
    beta.run('update-alternatives', '--set', 'iptables', '/usr/sbin/iptables-legacy')
    try {
      // Unlike iptables, this creates no lock file.
      await expect.poll(() => beta.run('iptables-legacy-save'), SOON).toContain(`-A INPUT ${OUR_RULE}`)
    } finally {
      beta.run('update-alternatives', '--auto', 'iptables')
    }
  })

  test.runIf(FULL)('the unprivileged mode removes the network, and the root mode brings it back', async () => {
    for (const host of [alpha, beta]) {
      expect(leftovers(host).join('\n')).toMatch(/fleetd-wg.*proto 194.*table ip fleetd.*0x1000000/s)
      await host.shell(`${SET_MODE} unprivileged`)
      expect(userOf(host, daemonPid(host))).toBe('fleetd')
      // The resolver has a unit of its own, and serves every mode.
      expect(leftovers(host)).toEqual([
        expect.stringMatching(/^fleetd-dns /),
        expect.stringContaining('fleetd-dns    inet 169.254.53.53/32'),
      ])
      await host.shell(`${SET_MODE} root`)
      await expect.poll(fromAlpha, SOON).toBe('on-beta')
      await expect.poll(fromBeta, SOON).toBe('on-alpha')
    }
    for (const other of OTHERS_ON_ALPHA) expect(networkState(alpha)).toContain(other)
  })

  test('a restart and an upgrade remove nothing', async () => {
    const identities = (): string => beta.run('sh', '-ec', 'ip -o link; ip -4 route; docker ps --quiet; iptables -S')
    const before = identities()
    expect(before).toMatch(/fleetd-wg.*proto 194.*0x1000000/s)
    for (const command of ['systemctl stop fleetd', 'systemctl start fleetd', 'dpkg -i new.deb']) {
      await beta.shell(command)
      expect(identities(), command).toBe(before)
      expect(beta.run('nft', 'list', 'tables')).toContain('table ip fleetd')
    }
    await expect.poll(fromAlpha, SOON).toBe('on-beta')
  })

  // test/netns/private-network/stacks.test.ts restarts the daemons without the package.
  test.runIf(FULL)('open connections survive a restart of every daemon, and both kinds of upgrade', async () => {
    const hosts = [alpha, beta]
    const [second, third] = [await copyPackage('1.1.0'), await copyPackage('1.2.0')]
    const onEveryHost = (command: string): Promise<string[]> => Promise.all(hosts.map(host => host.shell(command)))
    const versions = (): string[] => hosts.map(host => fleetctlJson<{ version: string }>(host, 'info').version)
    // TCP would outlast a tunnel that is deleted and made again, but the new interface would have another index.
    const tunnels = (): string[] => hosts.map(host => host.run('cat', '/sys/class/net/fleetd-wg/ifindex'))
    const before = tunnels()
    const connections = [connectToTicker(alpha, 'podman', 'on-beta'), connectToTicker(beta, 'docker', 'on-alpha')]
    async function expectTraffic(when: string): Promise<void> {
      for (const ticks of connections) {
        const seen = ticks()
        await expect.poll(ticks, { ...SOON, message: when }).toBeGreaterThan(seen + 10)
      }
      expect(tunnels(), when).toEqual(before)
    }
    await expectTraffic('at first')

    await onEveryHost('systemctl stop fleetd')
    await expectTraffic('while the daemons are stopped')
    await onEveryHost('systemctl start fleetd')
    await expectTraffic('after the start')

    await onEveryHost(`apt-get -qq install ${second}`)
    expect(versions()).toEqual(['1.1.0', '1.1.0'])
    await expectTraffic('after the apt upgrade')

    await alpha.shell(`fleetctl upgrade ${third} --min-healthy 6s`)
    expect(versions()).toEqual(['1.2.0', '1.2.0'])
    await expectTraffic('after fleetctl upgrade')
  })

  test("removal while the daemon is stopped removes fleetd's containers, and leaves what belongs to others", async () => {
    const image = alpha.run('podman', 'ps', '--format={{.Image}}').trim()
    const network = alpha.run('podman', 'ps', '--format={{.Networks}}').trim()
    await alpha.shell(`podman run --detach --name=visitor --network=${network} --stop-timeout=0 ${image}
      nft add table inet fleetd; systemctl stop fleetd`)
    await alpha.shell('dpkg --remove fleetd')
    expect(alpha.run('podman', 'ps', '--format={{.Names}}')).toBe('visitor\n')
    alpha.run('podman', 'rm', '--force', 'visitor')
    expect(leftovers(alpha)).toEqual([])
    for (const other of OTHERS_ON_ALPHA) expect(networkState(alpha)).toContain(other)
  })

  test.runIf(FULL)(
    'a reinstalled package brings the network back, and removing it from a running daemon leaves nothing',
    async () => {
      await alpha.shell('dpkg -i new.deb; /usr/share/fleetd/set-resolver on')
      await expect.poll(fromAlpha, SOON).toBe('on-beta')
      await expect.poll(fromBeta, SOON).toBe('on-alpha')
      await alpha.shell('dpkg --remove fleetd')
      expect(leftovers(alpha)).toEqual([])
    },
  )

  test.runIf(FULL)(
    'removal cuts off the containers of an engine that does not answer, and a purge removes them',
    async () => {
      const address = beta
        .run(
          'sh',
          '-ec',
          'docker inspect --format "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}" $(docker ps -q)',
        )
        .trim()
      put(beta, 'etc/docker/daemon.json', '{ "live-restore": true }')
      beta.run('systemctl', 'reload', 'docker')
      await expect.poll(() => beta.run('docker', 'info'), SOON).toContain('Live Restore Enabled: true')
      await beta.shell('systemctl stop fleetd; systemctl stop docker.socket docker')
      expect(get(beta, `http://${address}:3000/`)).toBe('on-beta')
      expect(await beta.shell('dpkg --remove fleetd')).toContain('cannot list the networks of docker')
      expect(get(beta, `http://${address}:3000/`)).not.toBe('on-beta')
      expect(leftovers(beta).filter(line => !DOCKERS_OWN.test(line))).toEqual([])
      beta.run('ip', 'link', 'show', 'docker0')
      await beta.shell('systemctl start docker')
      expect(get(beta, `http://${address}:3000/`)).not.toBe('on-beta')
      await beta.shell('dpkg --purge fleetd')
      expect(leftovers(beta)).toEqual([])
      expect(beta.run('iptables', '-S', 'FORWARD')).toContain('-j DOCKER-USER')
    },
  )

  test.runIf(FULL)('the unprivileged mode gains nothing, and the unconfined mode loses nothing', async () => {
    const properties = (...names: string[]): string[] => names.map(name => unitProperty(beta, name))
    await beta.shell(`dpkg -i new.deb; ${SET_MODE} unconfined`)
    expect(properties('DeviceAllow', 'BindPaths', 'TemporaryFileSystem')).toEqual(['', '', ''])
    beta.run(SET_MODE, 'unprivileged')
    expect(properties('CapabilityBoundingSet', 'BindPaths', 'ReadWritePaths')).toEqual(['', '', '/tmp /var/tmp'])
    expect(inSandbox(beta, 'ls', '/dev/net')).toContain('No such file')
  })
})
