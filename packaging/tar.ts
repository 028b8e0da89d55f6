import { compress, tarballOf } from '../cli/hosts/package/index.ts'
import { type PackageOptions, packageCommand, runtimeAt, writePackage } from './self-contained.ts'

// Builds the self-contained tarball. The output is reproducible for a given commit and Node.

/** Writes the tarball and returns its path. */
export async function makeTar({ version, architecture: wanted, out, node }: PackageOptions): Promise<string> {
  const runtime = runtimeAt(node ?? process.execPath, wanted)
  const { architecture } = runtime
  const name = `fleetd_${version}_${architecture}.tar.gz`
  return writePackage(out, name, { version, architecture, runtime }, async recipe => compress(await tarballOf(recipe)))
}

if (import.meta.filename === process.argv[1]) await packageCommand(makeTar)
