import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { standInWorld } from '../connection/ssh/stand-in.ts'
import { sh } from '../images/build/support.ts'

const HOLD = "import fcntl, sys; f = open(sys.argv[1], 'w'); fcntl.lockf(f, fcntl.LOCK_EX); print(flush=True); input()"

const layOut = (root: string): string => `mkdir -p mirror system; cd system
mkdir -p var/lib/dpkg var/lib/apt/lists/partial var/cache/apt/archives/partial var/log/apt etc/apt/apt.conf.d etc/apt/preferences.d
touch var/lib/dpkg/status
echo 'deb [trusted=yes] copy:${root}/mirror ./' >etc/apt/sources.list`

/** Creates a fake host whose real dpkg and apt work on a private root directory, with a mirror in another. */
export async function hostWithDpkg() {
  const world = standInWorld()
  onTestFinished(world.close)
  const { root } = await world.host('alpha')
  const [system, bin] = [join(root, 'system'), join(world.dir, 'bin')]
  sh(root, layOut(root))
  writeFileSync(join(root, 'apt.conf'), `Dir "${system}"; Dir::Bin::dpkg "${bin}/dpkg"; APT::Sandbox::User "";`)
  const noteRefusal = `{ code=$?; echo >>${root}/refusals; exit $code; }`
  const programs = {
    dpkg: `/usr/bin/dpkg --root=${system} --log=/dev/null --force-not-root,bad-path "$@" || ${noteRefusal}`,
    'dpkg-query': `[ "$2" != dpkg ] || exit 0; exec /usr/bin/dpkg-query --admindir=${system}/var/lib/dpkg "$@"`,
    'apt-get': `APT_CONFIG=${root}/apt.conf /usr/bin/apt-get "$@" || ${noteRefusal}`,
    'apt-cache': `APT_CONFIG=${root}/apt.conf exec /usr/bin/apt-cache "$@"`,
  }
  rmSync(join(bin, 'dpkg-deb'))
  for (const [name, script] of Object.entries(programs))
    writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 })

  /** Builds a package, and returns its path. `fields` are further lines of its control file. */
  function build(name: string, version: string, ...fields: string[]): string {
    const control = [`Package: ${name}`, `Version: ${version}`, 'Architecture: all', 'Maintainer: a', 'Description: b']
    sh(
      root,
      `mkdir -p tree/DEBIAN; printf '${[...control, ...fields].join('\n')}\n' >tree/DEBIAN/control
      dpkg-deb --build --root-owner-group tree built-${name}-${version}.deb`,
    )
    return join(root, `built-${name}-${version}.deb`)
  }

  return {
    world,
    root,
    build,
    /** Runs a script that can call the host's dpkg and apt-get. */
    run: (script: string) => sh(root, `PATH=${bin}:$PATH; exec 2>/dev/null; ${script}`),
    /** Replaces the content of the mirror. */
    publish: (...debs: string[]) =>
      sh(
        join(root, 'mirror'),
        `rm -f *; touch Packages
        for deb in ${debs.join(' ')}; do
          cp $deb .; dpkg-deb --field $deb
          printf 'Filename: ./%s\nSize: %s\nSHA256: %.64s\n\n' $(basename $deb) $(wc -c <$deb) "$(sha256sum $deb)"
        done >Packages`,
      ),
    /** Starts a process that holds a lock file, given by its path below /var/lib. */
    async hold(lock: string) {
      const holder = spawn('python3', ['-c', HOLD, join(system, 'var/lib', lock)])
      onTestFinished(() => void holder.kill())
      await once(holder.stdout, 'data')
      return holder
    },
    add: (deb: string) => world.ctl(['host', 'add', 'alpha', '--key', join(world.dir, 'key'), '--package', deb]),
    /** Lists dpkg's database, as in `fleetd 1.0.0 installed`. */
    packages: (): string[] =>
      [
        ...readFileSync(join(system, 'var/lib/dpkg/status'), 'utf8').matchAll(
          /^Package: (.*)\nStatus: .* (.*)[\s\S]*?^Version: (.*)/gm,
        ),
      ].map(([, name, state, version]) => `${name} ${version} ${state}`),
    refusals: (): number => (existsSync(join(root, 'refusals')) ? readFileSync(join(root, 'refusals')).length : 0),
    uploads: (): string[] => readdirSync(root).filter(name => name.startsWith('fleetd-')),
  }
}
