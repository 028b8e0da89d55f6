// The relocatable directory with the programs and Node, which the Debian package and the tarball both contain. It holds
// a whole build, so the fleetctl in it can assemble packages too.
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { ARCHITECTURE_NAMES, type Architecture, prebuildsOf } from './architectures.ts'
import { type Entry, file, symlink, type Tree, tarOf, under } from './archive.ts'
import { NODE_LICENCE, type Runtime } from './runtime.ts'

export interface Recipe {
  /** The directory of a build: `dist` of the npm package or of a checkout, or an installed fleetd. */
  readonly build: string
  /** The version that the build reports. */
  readonly version: string
  readonly architecture: Architecture
  /** Without it, the programs use the host's Node. */
  readonly runtime: Runtime | undefined
  /** The modification time of every file. */
  readonly date: Date
}

/** Maps each command to its file. */
export const COMMANDS = { fleetd: 'fleetd.js', fleetctl: 'fleetctl.js', 'fleetd-launcher': 'fleetd-launcher' } as const

/** The build's list of its files, with their modes. Anything else in its directory is not ours to send to a host. */
const LISTING = 'system/files.json'
const SBOM = 'sbom.cdx.json'
const THIRD_PARTY = 'THIRD-PARTY.txt'
/** Released packages have these, and a plain build in a checkout does not. */
const DOCUMENTS = ['man/man1/fleetctl.1', 'man/man8/fleetd.8', THIRD_PARTY, SBOM]

export const contentOf = (tree: Tree, path: string): Buffer | undefined => {
  const entry = tree.get(path)
  return entry?.type === 'file' ? entry.content : undefined
}

export function programsOf({ build, version, runtime }: Recipe): Tree {
  const tree = readBuild(build)
  // Unlike npm's fleetctl, this one looks for a Node beside itself.
  tree.set(COMMANDS.fleetctl, tree.get('system/fleetctl.js')!)
  // Node learns from the package.json beside the bundles that they are ES modules.
  tree.set('package.json', file(`${JSON.stringify({ name: '@fleetd/fleetd', version, type: 'module' })}\n`))
  // Only bin/ goes on the PATH, so that the package's Node does not hide the host's.
  for (const [command, name] of Object.entries(COMMANDS)) tree.set(`bin/${command}`, symlink(`../${name}`))
  if (runtime !== undefined) tree.set('node', file(runtime.binary, 0o755))
  if (runtime?.licence !== undefined) tree.set(NODE_LICENCE, file(runtime.licence))
  tree.set('copyright', file(copyrightOf(tree, runtime)))
  const sbom = contentOf(tree, SBOM)
  if (sbom !== undefined) tree.set(SBOM, file(sbomWith(sbom, runtime)))
  return tree
}

/** Returns the uncompressed tarball, which holds one directory named `fleetd`. */
export const tarballOf = (recipe: Recipe): Promise<Buffer> => tarOf(under('fleetd', programsOf(recipe)), recipe.date)

function readBuild(build: string): Map<string, Entry> {
  const read = (path: string): Buffer => readFileSync(join(build, path))
  try {
    const listing = Object.entries<number>(JSON.parse(read(LISTING).toString()))
    const others = [
      LISTING,
      ...ARCHITECTURE_NAMES.flatMap(prebuildsOf),
      ...DOCUMENTS.filter(path => existsSync(join(build, path))),
    ]
    return new Map([
      ...listing.map(([path, mode]) => [path, file(read(path), mode)] as const),
      ...others.map(path => [path, file(read(path))] as const),
    ])
  } catch (cause) {
    throw new FleetError(
      'not-found',
      `cannot assemble a package from the files in ${build}: ${(cause as Error).message}; install fleetctl again`,
      { cause },
    )
  }
}

/** The licences of fleetd, of Node and of the bundled libraries. */
function copyrightOf(tree: Tree, runtime: Runtime | undefined): string {
  const parts = [
    `fleetd (Apache-2.0)\n\n${contentOf(tree, 'system/LICENSE')}`,
    runtime && `Node.js ${runtime.version}\n\n${runtime.licence ?? 'See https://github.com/nodejs/node\n'}`,
    contentOf(tree, THIRD_PARTY),
  ]
  return parts.filter(part => part !== undefined).join(`\n${'-'.repeat(78)}\n\n`)
}

/** Lists the included Node in a CycloneDX bill of materials, in place of any other. */
function sbomWith(sbom: Buffer, runtime: Runtime | undefined): string {
  const document = JSON.parse(sbom.toString()) as { components: { type: string }[] }
  const node = runtime && {
    'bom-ref': `node@${runtime.version}`,
    type: 'platform',
    name: 'node',
    version: runtime.version,
    purl: `pkg:generic/node@${runtime.version}`,
    licenses: [{ license: { id: 'MIT' } }],
  }
  const components = [...document.components.filter(({ type }) => type !== 'platform'), ...(node ? [node] : [])]
  return `${JSON.stringify({ ...document, components }, null, 2)}\n`
}
