import { mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { freePort } from '../../support/ports.ts'
import { standInWorld } from '../connection/ssh/stand-in.ts'
import { sh } from '../images/build/support.ts'

const INSTALL =
  'echo installed >>"$ROOT/log"; mkdir -p "$ROOT/usr/share/fleetd"; echo 1.0.0 >"$ROOT/usr/share/fleetd/version"'

/** Creates a host that has no dpkg and no engine. If it has dnf, its repositories hold the `available` packages. */
async function hostWithoutDpkg(available?: readonly string[]) {
  const world = standInWorld()
  onTestFinished(world.close)
  const host = await world.host('alpha')
  const [bin, programs] = [join(world.dir, 'bin'), join(world.dir, 'programs')]
  for (const dir of [programs, join(host.root, 'usr/lib/systemd'), join(world.dir, 'fleetd/system')])
    mkdirSync(dir, { recursive: true })
  for (const name of readdirSync('/usr/bin').filter(each => !/^(podman|docker|dpkg|apt|dnf|yum|uname)/.test(each)))
    symlinkSync(join('/usr/bin', name), join(programs, name))
  for (const name of ['podman', 'dpkg', 'dpkg-deb', 'dpkg-query']) rmSync(join(bin, name))
  const giveProgram = (name: string, script: string): void =>
    writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })
  giveProgram('uname', 'echo aarch64')
  giveProgram('systemctl', 'echo "systemctl $*" >>"$ROOT/log"')
  if (available !== undefined)
    giveProgram(
      'dnf',
      `for last; do :; done
      if [ $1 = repoquery ]; then echo ${available.join(' ')} | grep -ow "$last"; else echo "dnf $last" >>"$ROOT/log"; fi`,
    )
  writeFileSync(join(world.dir, 'fleetd/system/install'), INSTALL)
  sh(world.dir, `echo '{"version":"1.0.0"}' >fleetd/package.json; tar -czf renamed.tgz fleetd; tar -czf other.tgz bin`)
  const add = (file?: string, env: NodeJS.ProcessEnv = {}) =>
    world.ctl(
      ['host', 'add', 'alpha', '--key', join(world.dir, 'key'), ...(file ? ['--package', join(world.dir, file)] : [])],
      { PATH: `${bin}:${programs}`, ...env },
    )
  return { ...host, world, add }
}

test('installs a tarball once, and Docker where dnf has no podman', async () => {
  const { add, log, fake, world } = await hostWithoutDpkg(['docker'])
  for (const _ of [1, 2]) {
    expect((await add('renamed.tgz')).code).toBe(0)
    // A member keeps its version in any case, so make it a stranger again.
    fake.authority = undefined
    await world.ctl(['context', 'rm', 'default'])
  }
  expect(log().filter(line => line === 'installed')).toHaveLength(1)
  expect(log()).toEqual(expect.arrayContaining(['dnf docker', 'systemctl --quiet enable --now docker.service']))
})

test('adds a host that has neither apt nor dnf, and names what it lacks', async () => {
  const { add } = await hostWithoutDpkg()
  expect(await add('renamed.tgz')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/cannot run containers.*lacks podman netavark.*neither apt nor dnf/),
  })
})

test('refuses a Debian package, and a tarball of something else', async () => {
  const { add, world, log } = await hostWithoutDpkg()
  world.deb('1.0.0', 'fleetd.deb')
  expect((await add('fleetd.deb')).stderr).toContain('needs a tarball for arm64')
  expect((await add('other.tgz')).stderr).toContain("the tarball is not fleetd's")
  expect(log()).toEqual([])
})

test.skipIf(process.arch === 'arm64')('changes nothing if Node for the host cannot be downloaded', async () => {
  const { add, log } = await hostWithoutDpkg()
  const { code, stdout, stderr } = await add(undefined, {
    FLEETCTL_NODE_MIRROR: `http://127.0.0.1:${await freePort()}`,
  })
  expect(stdout).toMatch(/using the official Node \S+ instead of this computer's, because it is/)
  expect(stderr).toMatch(/cannot download Node from \S+-linux-arm64\.tar\.gz/)
  expect([code, log()]).toEqual([8, []])
})
