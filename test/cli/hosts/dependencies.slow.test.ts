import { describe, expect, test } from 'vitest'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { hostWithDpkg } from './real-dpkg.ts'

const BOTH = ['fleetd 1.0.0 installed', 'libdep 2 installed']

/** Creates a host, and a fleetd package that needs libdep 2, which the mirror has. */
async function hostLackingDependency() {
  const host = await hostWithDpkg()
  host.publish(host.build('libdep', '2', 'Recommends: extra'), host.build('extra', '1'))
  return { ...host, deb: host.build('fleetd', '1.0.0', 'Depends: libdep (>= 2)') }
}
type Host = Awaited<ReturnType<typeof hostLackingDependency>>

describe.skipIf(lacks('dpkg', 'apt-get', 'python3'))('host add, with a package that has a dependency', () => {
  test.for<[string, (host: Host) => unknown]>([
    ['has no package lists', () => undefined],
    ['has too old a version', ({ run, build }) => run(`dpkg --install ${build('libdep', '1')}`)],
    [
      'has stale package lists',
      ({ run, build, publish }) => {
        publish(build('libdep', '2.1'))
        run('apt-get update; touch -d yesterday system/var/lib/apt/lists/*Packages*')
        publish(build('libdep', '2'))
      },
    ],
    ['has an unreachable source too', ({ run }) => run('echo "deb copy:$PWD/gone ./" >>system/etc/apt/sources.list')],
    ['was left broken by an earlier attempt', ({ run, deb }) => run(`! dpkg --install ${deb}`)],
  ])('installs the dependency on a host that %s', async ([, prepare]) => {
    const host = await hostLackingDependency()
    prepare(host)
    const { code, stdout, stderr } = await host.add(host.deb)
    expect([code, host.packages(), host.uploads()], stderr).toEqual([0, BOTH, []])
    expect(stdout).toContain('alpha: fleetd needs libdep (>= 2); installing that with apt')
  })

  test.for<[string, (host: Host) => unknown, RegExp]>([
    [
      'the mirror is unreachable',
      async ({ run }) => run(`echo 'deb http://127.0.0.1:${await freePort()} ./' >system/etc/apt/sources.list`),
      /Failed to fetch http:.*Connection refused/,
    ],
    ['the download fails', ({ run }) => run('rm mirror/*.deb'), /Failed to fetch copy:\S+libdep/],
    ['the mirror has too old a version', ({ build, publish }) => publish(build('libdep', '1')), /Depends: libdep/],
    [
      'another package would be removed',
      ({ run, build }) => run(`dpkg --install ${build('database', '1', 'Conflicts: libdep')}`),
      /REMOVED.*database/,
    ],
  ])('changes no package if %s', async ([, prepare, cause]) => {
    const host = await hostLackingDependency()
    await prepare(host)
    const before = host.packages()
    const { code, stderr } = await host.add(host.deb)
    expect([code === 0, host.packages(), host.uploads()]).toEqual([false, before, []])
    expect(stderr).toMatch(/fleetd needs libdep \(>= 2\), which apt cannot install.*no package was changed/s)
    expect(stderr).toMatch(cause)
  })

  test('does not use apt if the dependency is installed, so that a broken apt is no obstacle', async () => {
    const { run, build, add, deb, packages } = await hostLackingDependency()
    run(
      `dpkg --install ${build('libdep', '2')}; rm -r mirror; ! dpkg --install ${build('other', '1', 'Depends: absent')}`,
    )
    const { code, stderr } = await add(deb)
    expect([code, packages()], stderr).toEqual([0, [...BOTH, 'other 1 unpacked']])
  })

  test.for(['dpkg/lock-frontend', 'apt/lists/lock'])('waits for another process that holds %s', async lock => {
    const host = await hostLackingDependency()
    const holder = await host.hold(lock)
    const adding = host.add(host.deb)
    await expect.poll(host.refusals).toBeGreaterThan(1)
    holder.kill()
    const { code, stdout, stderr } = await adding
    expect([code, host.packages()], stderr).toEqual([0, BOTH])
    expect(stdout).toMatch(/alpha: python\S* \(pid \d+\) holds apt's lock; waiting up to 15/)
  })
})
