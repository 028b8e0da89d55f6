import { arch } from 'node:os'
import {
  ARCHITECTURE_NAMES,
  type Architecture,
  debianVersion,
  debOf,
  fromNodeArchitecture,
} from '../cli/hosts/package/index.ts'
import { type PackageOptions, packageCommand, runtimeAt, writePackage } from './self-contained.ts'

// Builds the Debian package. The output is reproducible for a given commit and Node.

/**
 * Builds the package and returns its path. A package that is cross-built without a Node binary depends on the Node
 * installed on the target host.
 */
export async function makeDeb({ version, architecture: wanted, out, node }: PackageOptions): Promise<string> {
  const hasNode = node !== undefined || wanted === undefined || wanted === ownArchitecture()
  const runtime = hasNode ? runtimeAt(node ?? process.execPath, wanted) : undefined
  const architecture = runtime?.architecture ?? wanted!
  const name = `fleetd_${debianVersion(version)}_${architecture}.deb`
  return writePackage(out, name, { version, architecture, runtime }, debOf)
}

/** This machine's architecture, as Debian names it. */
export function ownArchitecture(): Architecture {
  const name = fromNodeArchitecture(arch())
  if (name === undefined) throw new Error(`no package is made for ${arch()}; there is ${ARCHITECTURE_NAMES.join(', ')}`)
  return name
}

if (import.meta.filename === process.argv[1]) await packageCommand(makeDeb)
