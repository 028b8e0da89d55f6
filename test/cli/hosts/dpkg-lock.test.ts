import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { lockReporter } from '../../../cli/hosts/dpkg-lock.ts'
import { INSTALL, RUN_AS_ROOT } from '../../../cli/hosts/scripts.ts'
import { lacks } from '../../support/needs.ts'
import { standInWorld } from '../connection/ssh/stand-in.ts'
import { sh } from '../images/build/support.ts'

const PACKAGE = `mkdir -p system/var/lib/dpkg tree/DEBIAN; touch system/var/lib/dpkg/status tree/installed
printf 'Package: fleetd\nVersion: 1.0.0\nArchitecture: all\nMaintainer: a\nDescription: b\n' >tree/DEBIAN/control
dpkg-deb --build --root-owner-group tree fleetd.deb`
const HOLD = "import fcntl, sys; f = open(sys.argv[1], 'w'); fcntl.lockf(f, fcntl.LOCK_EX); print(flush=True); input()"

/** Creates a fake host that runs the real dpkg in a private root directory while another process holds `lock`. */
async function lockedHost(lock: string) {
  const world = standInWorld()
  onTestFinished(world.close)
  const { root } = await world.host('alpha')
  sh(root, PACKAGE)
  rmSync(join(world.dir, 'bin/dpkg-deb'))
  writeFileSync(
    join(world.dir, 'bin/dpkg'),
    `#!/bin/sh\n/usr/bin/dpkg --root=${root}/system --log=/dev/null --force-not-root,bad-path "$@" ||
      { code=$?; echo >>${root}/refusals; exit $code; }`,
  )
  const holder = spawn('python3', ['-c', HOLD, join(root, 'system/var/lib/dpkg', lock)])
  onTestFinished(() => void holder.kill())
  await once(holder.stdout, 'data')
  const deb = join(root, 'fleetd.deb')
  return {
    ...{ world, root, deb, holder },
    add: () => world.ctl(['host', 'add', 'alpha', '--key', join(world.dir, 'key'), '--package', deb]),
    refusals: () => readFileSync(join(root, 'refusals')).length,
    isInstalled: () => existsSync(join(root, 'system/installed')),
    uploads: () => readdirSync(root).filter(name => name.startsWith('fleetd-')),
  }
}

describe.skipIf(lacks('dpkg', 'python3'))('dpkg lock held by another process', () => {
  test.each(['lock-frontend', 'lock'])(
    "host add reports which process holds dpkg's %s file, waits for it and then installs",
    async lock => {
      const host = await lockedHost(lock)
      const adding = host.add()
      // fleetctl identifies the lock holder after dpkg first fails, so keep the holder alive until the second failure.
      await expect.poll(host.refusals, { timeout: 20_000 }).toBeGreaterThan(1)
      host.holder.kill()
      const { code, stdout, stderr } = await adding
      expect([code, host.isInstalled()], stderr).toEqual([0, true])
      expect(stdout).toMatch(/alpha: python\S* \(pid \d+\) holds dpkg's lock; waiting up to 15/)
    },
  )

  test('times out with an error that names the lock holder and the remedy', async () => {
    const { world, root, deb, isInstalled, uploads } = await lockedHost('lock-frontend')
    const input = readFileSync(deb)
    const env = { PATH: `${world.dir}/bin:/usr/bin:/bin`, ROOT: root, TMPDIR: root }
    const args = ['-c', RUN_AS_ROOT, 'fleetctl', INSTALL, `${input.length}`, '', '1']
    const { status, stderr } = spawnSync('sh', args, { env, input, encoding: 'utf8' })
    expect(stderr).toMatch(/^python\S* \(pid \d+\) still holds dpkg's lock after 1 s; let it finish/)
    expect([status, isInstalled(), uploads()]).toEqual([1, false, []])
  })
})

test('reports every 30 s that dpkg is still locked, and ignores unrelated output from the host', () => {
  const said: string[] = []
  let now = 0
  const onLine = lockReporter(
    text => said.push(text),
    () => now,
  )
  onLine('a greeting from the login shell')
  for (; now <= 45_000; now += 1000) onLine('fleetctl-locked apt-get (pid 7)')
  expect(said).toEqual([
    expect.stringMatching(/^apt-get \(pid 7\) holds dpkg's lock; waiting up to/),
    expect.stringMatching(/still waiting after 30/),
  ])
})
