import { execFileSync, spawn } from 'node:child_process'
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { busyboxImage, STATIC_BUSYBOX, tarOf } from '../support/containers.ts'
import { bootDebian, DEBIAN_NEEDS, type Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'
import { createWorld, type Host, NAMESPACES, type World } from '../support/netns.ts'
import { installEngine, installFromMirror, put } from './debian-host.ts'

// Tests DNS on a Debian host set up by `fleetctl host add`. The LAN's router resolves a single outside name. Each test
// depends on the state left by the previous test.

const [ROUTER, HOST, OUTSIDE] = ['192.0.2.1', '192.0.2.11', '198.51.100.7']
const [FLEET_NAME, OTHER_NAME] = ['db.service.prod.fleet', 'www.example.com']
const RESOLV_CONF = `search example.com\nnameserver ${ROUTER}\n`
const SET_RESOLVER = '/usr/share/fleetd/set-resolver'
const SOON = { timeout: 60_000, interval: 200 }
const ROLLOUT = { minHealthy: '1s', deadline: '60s' }

/** A C program that prints the first IPv4 address of a name. */
const LOOK_UP = `#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
int main(int count, char **arguments) {
  struct addrinfo *found;
  if (getaddrinfo(arguments[1], NULL, NULL, &found) != 0) return 1;
  printf("%s", inet_ntoa(((struct sockaddr_in *)found->ai_addr)->sin_addr));
}`

describe.skipIf(lacks(...DEBIAN_NEEDS, ...NAMESPACES, 'dnsmasq', 'dig', STATIC_BUSYBOX, 'musl-gcc'))(
  'DNS on a host set up by "host add"',
  { timeout: 400_000 },
  () => {
    const out = mkdtempSync(join(tmpdir(), 'fleetd-packages-'))
    let debian: Debian
    let world: World
    let router: Host

    const lookUp = (name: string): string => debian.attempt('getent', 'ahostsv4', name).output.split(' ')[0]!
    const both = (): string[] => [lookUp(FLEET_NAME), lookUp(OTHER_NAME)]
    const resolvConf = (): string => debian.run('cat', '/etc/resolv.conf')
    const doctor = (): string => debian.attempt('fleetctl', 'doctor').output.replace(/\s+/g, ' ')
    const deploy = async (file: { name: string } & Record<string, unknown>): Promise<void> => {
      put(debian, `root/${file.name}/deploy.yaml`, stringify({ ...file, rollout: ROLLOUT }))
      await debian.shell(`fleetctl deploy ${file.name}`)
    }

    async function deployContainer(name: string): Promise<void> {
      const lookUps = [FLEET_NAME, OTHER_NAME].map(each => `busybox nslookup -type=a ${each}`).join('; ')
      const Cmd = [
        'sh',
        '-c',
        `trap exit TERM; { cat /etc/resolv.conf; ${lookUps}; } >$FLEET_DATA/out; sleep 999 & wait`,
      ]
      put(debian, `root/${name}/image.tar`, await tarOf(await busyboxImage({}, { Cmd })))
      await deploy({ name, source: 'oci-archive:image.tar', run: {} })
      const output = () => readFileSync(join(debian.root, 'var/lib/fleetd/data', name, 'out'), 'utf8')
      await expect.poll(output, SOON).toMatch(new RegExp(`Address: ${HOST}[^]*Address: ${OUTSIDE}`))
      expect(output().match(/^nameserver.*/gm)).toEqual(['nameserver 169.254.53.53'])
      expect(output()).toContain('search example.com')
      await debian.shell(`fleetctl undeploy ${name}`)
    }

    beforeAll(async () => {
      debian = await bootDebian()
      world = createWorld()
      router = world.host('router')
      const inHost = (command: string) => execFileSync('nsenter', ['-t', debian.pid(), '-n', 'sh', '-ec', command])
      router.run('ip', 'link', 'add', 'lan', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', debian.pid())
      router.run('sh', '-ec', `ip address add ${ROUTER}/24 dev lan; ip link set lan up`)
      inHost(`ip address add ${HOST}/24 dev eth0; ip link set eth0 up; ip route add default via ${ROUTER}`)
      const dnsmasq = ['dnsmasq', '-d', '-C', '/dev/null', '-R', '-h', `--host-record=${OTHER_NAME},${OUTSIDE}`]
      spawn(router.within[0]!, [...router.within.slice(1), ...dnsmasq, '--local=/#/'], { stdio: 'ignore' })
      put(debian, 'etc/resolv.conf', RESOLV_CONF)
      debian.run('hostname', 'alpha')
      copyFileSync(
        await makeDeb({ version: '1.0.0', architecture: ownArchitecture(), out }),
        join(debian.root, 'root/new.deb'),
      )
      await debian.shell(`ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519; cp .ssh/id_ed25519.pub .ssh/authorized_keys
        ssh-keyscan -t ed25519 ${HOST} >.ssh/known_hosts; dpkg-deb -x new.deb laptop`)
    }, 900_000)
    afterAll(async () => {
      world?.close()
      await debian?.close()
      rmSync(out, { recursive: true, force: true })
    })

    test('programs resolve .fleet names without further setup', async () => {
      await debian.shell(`laptop/usr/bin/fleetctl host add root@${HOST} --group prod --package new.deb --no-engine
        fleetctl context use local`)
      put(debian, 'root/db/version', '1')
      const command = 'getent ahostsv4 alpha.node.${FLEET_GROUP}.fleet && exec sleep 9999'
      await deploy({ name: 'db', source: '.', run: { command, services: { db: { port: 5432, drain: '10ms' } } } })
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
      expect(lookUp('www')).toBe(OUTSIDE)
      expect(doctor()).toContain('names under .fleet resolve on alpha')
      expect(debian.run('fleetctl', '--format', 'json', 'info')).not.toContain('169.254.53.53')
    })

    test('a static musl program resolves both kinds of name', () => {
      execFileSync('musl-gcc', ['-static', '-xc', '-', '-o', join(debian.root, 'root/look-up')], { input: LOOK_UP })
      // The router wins most races, but not all.
      for (let round = 0; round < 20; round++)
        expect([FLEET_NAME, OTHER_NAME].map(name => debian.attempt('/root/look-up', name).output)).toEqual([
          HOST,
          OUTSIDE,
        ])
    })

    test('refuses DNS queries from other machines on the LAN', () => {
      router.run('ip', 'route', 'add', '169.254.53.53', 'via', HOST)
      for (const name of [FLEET_NAME, OTHER_NAME])
        expect(router.run('dig', '@169.254.53.53', name)).toContain('REFUSED')
    })

    test('resolves .fleet names again after a DHCP client replaces resolv.conf', async () => {
      put(debian, 'etc/resolv.conf.new', RESOLV_CONF)
      debian.run('mv', '/etc/resolv.conf.new', '/etc/resolv.conf')
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
    })

    test('keeps resolving names while fleetd is stopped', () => {
      debian.run('systemctl', 'stop', 'fleetd')
      expect(both()).toEqual([HOST, OUTSIDE])
      debian.run('systemctl', 'start', 'fleetd')
    })

    test('if the resolver is stopped, doctor reports it and names outside .fleet still resolve', async () => {
      debian.run('systemctl', 'stop', 'fleetd-resolver')
      expect([resolvConf(), ...both()]).toEqual([RESOLV_CONF, '', OUTSIDE])
      expect(doctor()).toContain('names under .fleet do not resolve on alpha')
      debian.run('systemctl', 'restart', 'fleetd-resolver')
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
    })

    test('names outside .fleet still resolve if the resolver dies without restoring resolv.conf', async () => {
      debian.run('sh', '-ec', 'systemctl kill --signal=KILL fleetd-resolver; systemctl stop fleetd-resolver')
      expect(resolvConf()).toContain('169.254.53.53')
      expect(both()).toEqual(['', OUTSIDE])
      debian.run('systemctl', 'start', 'fleetd-resolver')
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
    })

    test('openresolv keeps updating resolv.conf, and keeps its backup of the original', async () => {
      debian.run(SET_RESOLVER, 'off')
      installFromMirror(debian, 'openresolv')
      const lease = (domain: string) =>
        debian.run('sh', '-ec', `printf 'search ${domain}\\nnameserver ${ROUTER}\\n' | resolvconf -a eth0.dhcp`)
      lease('first.example')
      debian.run(SET_RESOLVER, 'on')
      for (const domain of ['second.example', 'third.example']) {
        await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
        // Without this first line, openresolv takes the file for another program's. Version 3.17 then refuses to update
        // it, and older ones overwrite their backup with it.
        expect(resolvConf()).toMatch(/^# Generated by resolvconf\n/)
        lease(domain)
        expect(resolvConf()).toContain(`search ${domain}`)
      }
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
      expect(debian.run('cat', '/etc/resolv.conf.bak')).toBe(RESOLV_CONF)
      debian.run('dpkg', '--purge', 'openresolv')
      put(debian, 'etc/resolv.conf', RESOLV_CONF)
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
    })

    test('a disabled resolver stays disabled after a package upgrade', async () => {
      debian.run(SET_RESOLVER, 'off')
      await debian.shell('dpkg -i new.deb')
      expect([debian.run(SET_RESOLVER), resolvConf(), ...both()]).toEqual(['off\n', RESOLV_CONF, '', OUTSIDE])
      debian.run(SET_RESOLVER, 'on')
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
    })

    test('set-resolver on fails with EADDRINUSE if another server uses port 53', async () => {
      debian.run(SET_RESOLVER, 'off')
      const listen = "require('net').createServer().listen(53, '0.0.0.0')"
      debian.run('systemd-run', '--unit=other-dns', '/root/laptop/usr/lib/fleetd/node', '-e', listen)
      await expect.poll(() => debian.run('cat', '/proc/net/tcp'), SOON).toContain('00000000:0035')
      expect(debian.attempt(SET_RESOLVER, 'on')).toEqual({ code: 1, output: expect.stringContaining('EADDRINUSE') })
      expect([debian.run(SET_RESOLVER), resolvConf(), ...both()]).toEqual(['off\n', RESOLV_CONF, '', OUTSIDE])
      debian.run('systemctl', 'stop', 'other-dns')
      debian.run(SET_RESOLVER, 'on')
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
    })

    test('resolves .fleet names in a Docker container', async () => {
      installEngine(debian, 'docker')
      await deployContainer('in-docker')
    })

    test('adds .fleet names to systemd-resolved without changing other DNS settings', async () => {
      put(debian, 'etc/systemd/resolved.conf.d/site.conf', `[Resolve]\nDNS=${ROUTER}\nDomains=example.com\n`)
      installFromMirror(debian, 'systemd-resolved')
      // Reload D-Bus first, so that it recognizes the newly created user of systemd-resolved.
      debian.run('sh', '-ec', 'systemctl reload dbus; systemctl restart systemd-resolved; resolvectl')
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
      expect(resolvConf().match(/^nameserver.*/gm)).toEqual(['nameserver 127.0.0.53'])
      debian.run('systemctl', 'restart', 'systemd-resolved')
      await expect.poll(both, SOON).toEqual([HOST, OUTSIDE])
    })

    test('resolves .fleet names in a podman container', async () => {
      installEngine(debian, 'podman')
      await deployContainer('in-podman')
    })

    test("removing the package restores the host's DNS configuration", async () => {
      debian.run('rm', '/etc/resolv.conf')
      put(debian, 'etc/resolv.conf', RESOLV_CONF)
      await expect.poll(resolvConf, SOON).toContain('169.254.53.53')
      await debian.shell('dpkg --remove fleetd')
      expect([resolvConf(), ...both()]).toEqual([RESOLV_CONF, '', OUTSIDE])
      expect(debian.run('resolvectl') + debian.run('cat', '/proc/net/dev')).not.toContain('fleet')
      expect(debian.run('find', '/etc/systemd', '-name', 'fleetd-resolver*')).toBe('')
    })
  },
)
