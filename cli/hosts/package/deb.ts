import { gzipSync } from 'node:zlib'
import { prebuildsOf } from './architectures.ts'
import { arOf, compress, type Entry, file, symlink, type Tree, tarOf, under } from './archive.ts'
import { libraryDepends } from './depends.ts'
import { parseElf } from './elf.ts'
import { COMMANDS, contentOf, programsOf, type Recipe } from './programs.ts'
import { OLDEST_NODE } from './runtime.ts'

/** Maps files of the programs' directory to their places in the system. packaging/tarball/install does the same. */
const PLACES: readonly (readonly [from: RegExp, to: string])[] = [
  [/^system\/([\w-]+\.service)$/, 'usr/lib/systemd/system/$1'],
  [/^system\/fleetd\.tmpfiles$/, 'usr/lib/tmpfiles.d/fleetd.conf'],
  [/^system\/share\/(.+)$/, 'usr/share/fleetd/$1'],
  [/^man\/(.+)$/, 'usr/share/man/$1.gz'],
  [/^sbom\.cdx\.json$/, 'usr/share/doc/fleetd/$&.gz'],
  [/^copyright$/, 'usr/share/doc/fleetd/$&'],
]

/** Converts a version to Debian's form. The tilde makes dpkg sort 1.0.0~rc.1 before 1.0.0: see deb-version(7). */
export const debianVersion = (version: string): string => version.replace('-', '~')

/** Returns the Debian package: see deb(5). */
export async function debOf(recipe: Recipe): Promise<Buffer> {
  const programs = programsOf(recipe)
  const pack = async (tree: Tree): Promise<Buffer> => compress(await tarOf(under('.', tree), recipe.date))
  const members = {
    'debian-binary': Buffer.from('2.0\n'),
    'control.tar.gz': await pack(controlFiles(programs, recipe)),
    'data.tar.gz': await pack(systemFiles(programs)),
  }
  return arOf(members, recipe.date)
}

function systemFiles(programs: Tree): Tree {
  const tree = new Map(under('usr/lib/fleetd', programs))
  for (const [command, name] of Object.entries(COMMANDS))
    tree.set(`usr/bin/${command}`, symlink(`../lib/fleetd/${name}`))
  for (const [path, entry] of programs)
    for (const [from, to] of PLACES.filter(([pattern]) => pattern.test(path)))
      tree.set(
        path.replace(from, to),
        to.endsWith('.gz') ? file(gzipSync(contentOf(programs, path)!, { level: 9 })) : entry,
      )
  return tree
}

function controlFiles(programs: Tree, { version, architecture, runtime }: Recipe): Tree {
  const binaries = prebuildsOf(architecture).map(path => parseElf(contentOf(programs, path)!)!)
  const depends =
    runtime === undefined
      ? [`nodejs (>= ${OLDEST_NODE})`, ...libraryDepends(binaries)]
      : libraryDepends([runtime.elf, ...binaries])
  const control = [
    'Package: fleetd',
    `Version: ${debianVersion(version)}`,
    `Architecture: ${architecture}`,
    'Maintainer: The fleetd project <packages@fleetd.invalid>',
    'Section: admin',
    'Priority: optional',
    `Depends: ${['adduser', 'init-system-helpers (>= 1.54)', ...depends].join(', ')}`,
    // Only suggest the network tools, which `host add` installs. If they were required or recommended, apt would fail
    // on a host without a mirror, and would install the kernel that wireguard-tools recommends.
    // List nodejs, so that `apt autoremove` does not remove it. Earlier fleetd packages installed nodejs as a
    // dependency, and apps may rely on it.
    `Suggests: ${runtime === undefined ? '' : 'nodejs, '}nftables, conntrack, iproute2, wireguard-tools, wireguard-go, restic`,
    'Description: peer-to-peer daemon for deploying software to a fleet',
    ' fleetd runs on every host. The daemons track members and their health, pass',
    ' images to each other in verified chunks, and roll them out a few hosts at a',
    ' time, with no central server. fleetctl is its command line.',
  ]
  return new Map([
    ['control', file(`${control.join('\n')}\n`)],
    ...['postinst', 'prerm', 'postrm'].map(name => [name, maintainerScript(programs, name)] as const),
  ])
}

/** Inlines the files of /usr/share/fleetd that a script sources, since postrm runs after they have been deleted. */
function maintainerScript(programs: Tree, name: string): Entry {
  const text = (path: string): string => contentOf(programs, `system/${path}`)!.toString()
  const inlined = text(name).replace(/^\. \/usr\/share\/fleetd\/(\S+)\n/gm, (_line, shared: string) =>
    text(`share/${shared}`),
  )
  return file(inlined, 0o755)
}
