import { copyFileSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { ROOT } from '../../../packaging/project.ts'
import { lacks } from '../../support/needs.ts'
import { hostWithDpkg } from './real-dpkg.ts'

const TOOLS = ['conntrack', 'iproute2', 'nftables', 'wireguard-tools']
const OTHERS = ['wireguard-go', 'podman', 'netavark', 'iptables', 'catatonit', 'docker.io']

/** Creates a host with no container engine, whose kernel has WireGuard and whose mirror has every package. */
async function bareHost() {
  const host = await hostWithDpkg()
  const { world, root, build } = host
  const mirror = [...TOOLS, ...OTHERS].map(name => build(name, '1', 'Recommends: linux-image'))
  host.publish(...mirror, build('linux-image', '1'))
  const deb = build('fleetd', '1.0.0')
  mkdirSync(join(root, 'usr/share/fleetd'), { recursive: true })
  copyFileSync(join(ROOT, 'packaging/debian/share/missing-packages'), join(root, 'usr/share/fleetd/missing-packages'))
  const programs = join(world.dir, 'programs')
  mkdirSync(programs)
  for (const name of readdirSync('/usr/bin').filter(each => !/^(podman|docker)/.test(each)))
    symlinkSync(join('/usr/bin', name), join(programs, name))
  const giveProgram = (name: string, script: string): void =>
    writeFileSync(join(world.dir, 'bin', name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  giveProgram('modprobe', 'true')
  rmSync(join(world.dir, 'bin/podman'))
  return {
    ...host,
    mirror,
    giveProgram,
    add: (...flags: string[]) =>
      world.ctl(['host', 'add', 'alpha', '--key', join(world.dir, 'key'), '--package', deb, ...flags], {
        PATH: `${join(world.dir, 'bin')}:${programs}`,
      }),
    /** Lists the installed packages other than fleetd. */
    others: (): string[] =>
      host
        .packages()
        .map(line => line.split(' ')[0]!)
        .filter(name => name !== 'fleetd'),
  }
}

describe.skipIf(lacks('dpkg', 'apt-get'))('host add, on a host that lacks programs', () => {
  test('installs the tools of the private network, without the kernel that they recommend', async () => {
    const host = await bareHost()
    const { code, stdout, stderr } = await host.add('--no-engine')
    expect([code, host.others()], stderr).toEqual([0, TOOLS])
    expect(stdout).toContain('alpha: installing nftables conntrack iproute2 wireguard-tools with apt')
  })

  test.skipIf(readdirSync('/sys/module').includes('wireguard'))(
    'adds wireguard-go if the kernel has no WireGuard',
    async () => {
      const host = await bareHost()
      host.giveProgram('modprobe', 'false')
      await host.add()
      expect(host.others()).toContain('wireguard-go')
    },
  )

  test('adds the host with a warning if apt cannot install them', async () => {
    const host = await bareHost()
    host.run('rm mirror/*.deb')
    const { code, stdout, stderr } = await host.add()
    expect([code, host.others()], stderr).toEqual([0, []])
    expect(stdout).toContain('1 host ready')
    expect(stderr).toMatch(/alpha cannot run containers.*apt cannot install podman.*--engine/)
    expect(stderr.replace(/\s+/g, ' ')).toMatch(
      /alpha cannot run apps on the private network.*Failed to fetch.*apt-get install --no-install-recommends nftables conntrack iproute2 wireguard-tools/,
    )
  })

  test('does not use apt if the host has them', async () => {
    const host = await bareHost()
    host.run(`dpkg --install ${host.mirror.slice(0, TOOLS.length).join(' ')}`)
    host.giveProgram('apt-get', 'echo >>"$ROOT/refusals"; false')
    expect([(await host.add('--no-engine')).code, host.refusals()]).toEqual([0, 0])
  })

  test('changes an existing member only with --engine', async () => {
    const host = await bareHost()
    await host.add('--no-engine')
    host.run('dpkg --purge nftables')
    expect([(await host.add()).code, host.others()]).toEqual([0, ['conntrack', 'iproute2', 'wireguard-tools']])
    expect((await host.add('--engine', 'docker')).code).toBe(0)
    expect(host.others()).toEqual(['docker.io', ...TOOLS].sort())
  })

  test('by default installs podman with the programs that its networks need, and starts its socket', async () => {
    const host = await bareHost()
    host.giveProgram('systemctl', 'echo "$*" >>"$ROOT/units"')
    const { code, stderr } = await host.add()
    expect(readFileSync(join(host.root, 'units'), 'utf8'), stderr).toContain('start podman.socket')
    expect([code, host.others()], stderr).toEqual([0, [...TOOLS, 'podman', 'netavark', 'iptables', 'catatonit'].sort()])
  })

  test('installs Docker where the distribution has no netavark, with its client if that is a separate package', async () => {
    const host = await bareHost()
    host.publish(...host.mirror.filter(file => !file.includes('netavark')), host.build('docker-cli', '1'))
    await host.add()
    expect(host.others()).toEqual(['docker-cli', 'docker.io', ...TOOLS].sort())
  })

  test('--engine keeps an engine that the host already has', async () => {
    const host = await bareHost()
    host.giveProgram('docker', 'true')
    const { code, stdout } = await host.add('--engine', 'podman')
    expect([code, host.others()]).toEqual([0, TOOLS])
    expect(stdout).toContain('alpha: keeping docker, which is already installed')
  })

  test('does not add the host if its engine cannot be installed', async () => {
    const host = await bareHost()
    host.publish(...host.mirror.slice(0, TOOLS.length))
    const { code, stdout, stderr } = await host.add('--engine', 'podman')
    expect([code === 0, stdout.includes('created fleet')]).toEqual([false, false])
    expect(stderr).toMatch(/apt cannot install podman.*Unable to locate package podman/s)
  })

  test('refuses an unknown engine before it logs in', async () => {
    const host = await bareHost()
    const { code, stderr } = await host.add('--engine', 'lxc')
    expect([code, host.world.logins()]).toEqual([2, []])
    expect(stderr).toContain('expected podman, docker')
  })
})
