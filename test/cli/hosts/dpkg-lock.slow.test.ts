import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { INSTALL, RUN_AS_ROOT } from '../../../cli/hosts/scripts.ts'
import { lacks } from '../../support/needs.ts'
import { hostWithDpkg } from './real-dpkg.ts'

async function lockedHost(lock: string) {
  const host = await hostWithDpkg()
  return { ...host, deb: host.build('fleetd', '1.0.0'), holder: await host.hold(`dpkg/${lock}`) }
}

describe.skipIf(lacks('dpkg', 'python3'))('dpkg lock held by another process', () => {
  test.each(['lock-frontend', 'lock'])(
    "host add reports which process holds dpkg's %s file, waits for it and then installs",
    async lock => {
      const host = await lockedHost(lock)
      const adding = host.add(host.deb)
      // fleetctl identifies the lock holder after dpkg first fails, so keep the holder alive until the second failure.
      await expect.poll(host.refusals).toBeGreaterThan(1)
      host.holder.kill()
      const { code, stdout, stderr } = await adding
      expect([code, host.packages()], stderr).toEqual([0, ['fleetd 1.0.0 installed']])
      expect(stdout).toMatch(/alpha: python\S* \(pid \d+\) holds dpkg's lock; waiting up to 15/)
    },
  )

  test('times out with an error that names the lock holder and the remedy', async () => {
    const { world, root, deb, packages, uploads } = await lockedHost('lock-frontend')
    const input = readFileSync(deb)
    const env = { PATH: `${world.dir}/bin:/usr/bin:/bin`, ROOT: root, TMPDIR: root }
    const args = ['-c', RUN_AS_ROOT, 'fleetctl', INSTALL.deb, '1', 'apt', `${input.length}`, '']
    const { status, stderr } = spawnSync('sh', args, { env, input, encoding: 'utf8' })
    expect(stderr).toMatch(/^python\S* \(pid \d+\) still holds dpkg's lock after 1 s; let it finish/)
    expect([status, packages(), uploads()]).toEqual([1, [], []])
  })
})
