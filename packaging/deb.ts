import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { arch } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { gzipSync } from 'node:zlib'
import { libraryDepends } from './depends.ts'
import { parseElf } from './elf.ts'
import { fleetctl, fleetd } from './man.ts'
import { ARCHITECTURES, type Architecture, prebuilds } from './native.ts'
import { MANIFEST, ROOT, run, sourceDate } from './project.ts'
import { type Runtime, readRuntime } from './runtime.ts'
import { sbom } from './sbom.ts'
import { copyright, type PackageOptions, packageCommand, put, withTree, writePrograms } from './self-contained.ts'

// Builds the Debian package. Needs dpkg-deb, but not root. The output is reproducible for a given commit and Node.

/**
 * Builds the package and returns its path. A package that is cross-built without a Node binary depends on the Node
 * installed on the target host.
 */
export async function makeDeb({ version, architecture: wanted, out, node }: PackageOptions): Promise<string> {
  const hasNode = node !== undefined || wanted === undefined || wanted === ownArchitecture()
  const runtime = hasNode ? readRuntime(node ?? process.execPath, wanted) : undefined
  const architecture = runtime?.architecture ?? wanted!
  return withTree(async tree => {
    await writePrograms(join(tree, 'usr/lib/fleetd'), version, architecture, runtime)
    writeSystemFiles(tree, runtime)
    writeControl(tree, version, architecture, runtime)
    // Normalize permissions, because copied files keep the modes that they had in the checkout.
    run('chmod', ['-R', 'u+w,go=u-w', tree])
    mkdirSync(out, { recursive: true })
    const file = resolve(out, `fleetd_${debianVersion(version)}_${architecture}.deb`)
    // Use zstd, because xz would take a minute to compress Node. dpkg supports zstd from Debian 12 on.
    run('dpkg-deb', ['--build', '--root-owner-group', '-Zzstd', '-z3', tree, file], { SOURCE_DATE_EPOCH: sourceDate() })
    return file
  })
}

/** Converts a version to Debian's form. The tilde makes dpkg sort 1.0.0~rc.1 before 1.0.0: see deb-version(7). */
export const debianVersion = (version: string): string => version.replace('-', '~')

function writeSystemFiles(tree: string, runtime: Runtime | undefined): void {
  mkdirSync(join(tree, 'usr/bin'), { recursive: true })
  for (const [program, path] of Object.entries(MANIFEST.bin))
    symlinkSync(`../lib/fleetd/${basename(path)}`, join(tree, 'usr/bin', program))
  for (const unit of ['fleetd.service', 'fleetd-programs.service', 'fleetd-resolver.service'])
    put(tree, `usr/lib/systemd/system/${unit}`, readFileSync(source(unit)))
  put(tree, 'usr/lib/tmpfiles.d/fleetd.conf', readFileSync(source('fleetd.tmpfiles')))
  put(tree, 'etc/fleetd/fleetd.yaml', readFileSync(source('fleetd.yaml')))
  if (existsSync(source('share'))) cpSync(source('share'), join(tree, 'usr/share/fleetd'), { recursive: true })
  put(tree, 'usr/share/man/man1/fleetctl.1.gz', gzipSync(fleetctl(), { level: 9 }))
  put(tree, 'usr/share/man/man8/fleetd.8.gz', gzipSync(fleetd(), { level: 9 }))
  put(tree, 'usr/share/doc/fleetd/sbom.cdx.json.gz', gzipSync(sbom(runtime?.version), { level: 9 }))
  put(tree, 'usr/share/doc/fleetd/copyright', copyright(runtime))
}

function writeControl(tree: string, version: string, architecture: Architecture, runtime: Runtime | undefined): void {
  const binaries = prebuilds(architecture).map(file => parseElf(readFileSync(file))!)
  const depends =
    runtime === undefined
      ? [`nodejs (>= ${/[\d.]+/.exec(MANIFEST.engines.node)![0]})`, ...libraryDepends(binaries)]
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
    `Suggests: ${runtime === undefined ? '' : 'nodejs, '}nftables, conntrack, iproute2, wireguard-tools, wireguard-go`,
    'Description: peer-to-peer daemon for deploying software to a fleet',
    ' fleetd runs on every host. The daemons track members and their health, pass',
    ' images to each other in verified chunks, and roll them out a few hosts at a',
    ' time, with no central server. fleetctl is its command line.',
  ]
  put(tree, 'DEBIAN/control', `${control.join('\n')}\n`)
  put(tree, 'DEBIAN/conffiles', '/etc/fleetd/fleetd.yaml\n')
  for (const script of ['preinst', 'postinst', 'prerm', 'postrm'].filter(name => existsSync(source(name))))
    put(tree, `DEBIAN/${script}`, maintainerScript(script), 0o755)
}

/** Inlines the files of /usr/share/fleetd that a script sources, since postrm runs after they have been deleted. */
const maintainerScript = (name: string): string =>
  readFileSync(source(name), 'utf8').replace(/^\. \/usr\/share\/fleetd\/(\S+)\n/gm, (_line, file: string) =>
    readFileSync(source(`share/${file}`), 'utf8'),
  )

const source = (name: string): string => resolve(ROOT, 'packaging/debian', name)

/** This machine's architecture, as Debian names it. */
export function ownArchitecture(): Architecture {
  const name = ({ x64: 'amd64', arm64: 'arm64', arm: 'armhf' } as Record<string, Architecture>)[arch()]
  if (name === undefined)
    throw new Error(`no package is made for ${arch()}; there is ${Object.keys(ARCHITECTURES).join(', ')}`)
  return name
}

if (import.meta.filename === process.argv[1]) await packageCommand(makeDeb)
