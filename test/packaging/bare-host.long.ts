import { copyFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { busyboxImage, STATIC_BUSYBOX, tarOf } from '../support/containers.ts'
import type { Debian } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'
import {
  addressOf,
  BARE_FLEET_NEEDS,
  type BareFleet,
  bootBareFleet,
  INSTALL_FLEETCTL,
  inNetworkOf,
  prepareForContainers,
} from './bare-fleet.ts'
import { daemonPid, downloadFromMirror, put, SET_MODE, userOf } from './debian-host.ts'

// Runs `host add` with no flag on a Debian host and on one without dpkg. The second is Debian too, with its package tools
// out of reach and a stand-in for dnf. Each test depends on the state left by the previous test.

const CADDY = '/usr/bin/caddy'
const SOON = { interval: 250 }

const HIDE_DEBIAN = `mkdir /opt/debian
  mv /usr/bin/dpkg* /usr/bin/apt* /usr/bin/deb-systemd-* /usr/bin/ischroot /usr/bin/perl /usr/bin/tar /usr/sbin/adduser /opt/debian`

/** Installs Debian's counterparts of Fedora's packages, and fails for any other name. */
const DNF = `#!/bin/sh -e
[ "$1" != repoquery ] || exec echo found
echo "$*" >>/root/dnf.log
for word; do
  case $word in
  install | --*) ;;
  tar) ln -s /opt/debian/tar /usr/bin ;;
  perl-*) ln -sf /opt/debian/perl /usr/bin ;;
  conntrack-tools) names="$names conntrack" ;;
  libatomic) names="$names libatomic1" ;;
  iproute) names="$names iproute2" ;;
  iptables-nft) names="$names iptables" ;;
  wireguard-tools) names="$names wireguard-tools wireguard-go" ;;
  podman | netavark | catatonit | nftables | restic) names="$names $word" ;;
  *) echo "No match for argument: $word" >&2; exit 1 ;;
  esac
done
[ -n "$names" ] || exit 0
lent=$(for file in /opt/debian/*; do ln -s $file /usr/bin 2>/dev/null && echo /usr/bin/\${file##*/}; done || true)
DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-download --no-install-recommends $names
rm $lent`

const LAYOUT = `find /usr/bin/fleet* /usr/lib/fleetd /usr/share/fleetd /etc/fleetd /usr/lib/tmpfiles.d/fleetd* \
  /usr/lib/systemd/system/fleetd* /etc/systemd/system/*/fleetd* -printf '%p %M %u:%g %l\\n' | sort
  stat -c '%n %A %U:%G' /var/lib/fleetd; getent passwd fleetd | cut -d : -f 1,6-; id -gn fleetd; systemctl cat 'fleetd*' | sort`

describe.skipIf(lacks(...BARE_FLEET_NEEDS, STATIC_BUSYBOX, CADDY, 'curl'))(
  'host add with no flag',
  { timeout: 400_000 },
  () => {
    let fleet: BareFleet
    let other: Debian
    const hostAdd = (): Promise<string> => fleet.type('fleetctl host add root@debian root@other')
    const dnfLog = (): string => readFileSync(join(other.root, 'root/dnf.log'), 'utf8')

    beforeAll(async () => {
      fleet = await bootBareFleet(['debian', 'other'])
      other = fleet.hosts[1]!
      for (const host of fleet.hosts) {
        // Node needs it, and a minimal system lacks it.
        host.run('dpkg', '--purge', 'libatomic1')
        prepareForContainers(host)
        downloadFromMirror(host, 'libatomic1')
      }
      other.run('sh', '-ec', HIDE_DEBIAN)
      put(other, 'usr/bin/dnf', DNF, 0o755)
      await fleet.type(INSTALL_FLEETCTL)
    }, 900_000)
    afterAll(() => fleet?.close())

    test('gives a host without dpkg the same files, units, user and mode as a Debian host', async () => {
      const output = await hostAdd()
      console.log(output)
      expect(output).not.toMatch(/^warning: (?!the package includes Node)/m)
      expect(dnfLog()).toMatch(/ tar\n.* libatomic\n.* podman netavark .*\n.* conntrack-tools .* perl-interpreter /)
      const [expected, found] = fleet.hosts.map(host => host.run('sh', '-ec', LAYOUT))
      expect(found!.replace(/^\/usr\/share\/fleetd\/(uninstall|version) .*\n/gm, '')).toBe(expected)
      expect(other.run(SET_MODE)).toBe('root\n')
    })

    test('both hosts then run a container on the private network, with a secret and HTTPS', async () => {
      const Cmd = ['sh', '-c', 'echo "$GREETING" >/dev/shm/index.html; exec httpd -f -p 3000 -h /dev/shm']
      put(fleet.laptop, 'root/site/image.tar', await tarOf(await busyboxImage({}, { Cmd })))
      const run = {
        network: 'private',
        secrets: ['GREETING'],
        services: { site: { port: 3000, drain: '10ms' } },
        checks: [{ tcp: 3000, interval: '1s' }],
        domains: ['site.internal'],
        stopTimeout: '1s',
      }
      const file = { name: 'site', source: 'oci-archive:image.tar', run, rollout: { minHealthy: '200ms' } }
      put(fleet.laptop, 'root/site/deploy.yaml', stringify(file))
      copyFileSync(CADDY, join(fleet.laptop.root, 'root/caddy'))
      const output = await fleet.type(
        'echo a-secret-greeting | fleetctl secret set GREETING; fleetctl deploy site --caddy ./caddy',
      )
      expect(output).toMatch(/^site:\S+ runs on 2 hosts$/m)
      for (const index of [0, 1]) {
        const curl = `curl -sk --noproxy * --max-time 9 --connect-to ::${addressOf(index)}: https://site.internal/`
        await expect.poll(() => inNetworkOf(fleet.laptop, ...curl.split(' ')), SOON).toBe('a-secret-greeting\n')
      }
    })

    test('a second run changes nothing', async () => {
      const state = (): string[] => [...fleet.hosts.map(daemonPid), dnfLog()]
      const before = state()
      expect(await hostAdd()).not.toMatch(/installing|keeping/)
      expect(state()).toEqual(before)
    })

    test('fleetctl goes on working while the first host is cut off', async () => {
      inNetworkOf(fleet.laptop, 'ip', 'link', 'set', 'debian', 'nomaster')
      try {
        expect(await fleet.type('fleetctl --timeout 15s members')).toMatch(
          /^other .*using ssh:\/\/root@other instead of/ms,
        )
      } finally {
        inNetworkOf(fleet.laptop, 'ip', 'link', 'set', 'debian', 'master', 'lan')
      }
    })

    test("running the tarball's install script again keeps the settings, the mode and the container", async () => {
      await other.shell(`${SET_MODE} unconfined; echo '# mine' >>/etc/fleetd/fleetd.yaml`)
      const state = (): string => other.run('sh', '-c', `${SET_MODE}; cat /etc/fleetd/fleetd.yaml; podman ps --quiet`)
      const [before, daemon] = [state(), daemonPid(other)]
      await other.shell('/usr/lib/fleetd/system/install')
      expect(daemonPid(other)).not.toBe(daemon)
      expect([state(), userOf(other, daemonPid(other))]).toEqual([before, 'root'])
    })

    test('uninstall --purge leaves no file, program or firewall table', async () => {
      expect(await other.shell('/usr/share/fleetd/uninstall --purge')).toBe('fleetd is removed\n')
      const leftovers = `find /usr /etc /var/lib -name '*fleet*' ! -path '/var/lib/containers/*'; podman ps --quiet
      nft list tables | grep fleetd; pgrep -l 'node|caddy'`
      expect(other.attempt('sh', '-c', leftovers).output).toBe('')
    })
  },
)
