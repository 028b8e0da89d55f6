import { mkdirSync, symlinkSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { fleetctl, fleetd } from './man.ts'
import { MANIFEST, run, sourceDate } from './project.ts'
import { readRuntime } from './runtime.ts'
import { sbom } from './sbom.ts'
import { copyright, type PackageOptions, packageCommand, put, withTree, writePrograms } from './self-contained.ts'

// Builds the self-contained tarball. Needs GNU tar. The output is reproducible for a given commit and Node.

/** Writes the tarball, which holds one directory named `fleetd`, and returns its path. */
export async function makeTar({
  version,
  architecture,
  out,
  node = process.execPath,
}: PackageOptions): Promise<string> {
  const runtime = readRuntime(node, architecture)
  return withTree(async tree => {
    const directory = join(tree, 'fleetd')
    await writePrograms(directory, version, runtime.architecture, runtime)
    // Only bin/ goes on the PATH, so that the package's Node does not hide the host's.
    mkdirSync(join(directory, 'bin'))
    for (const [program, path] of Object.entries(MANIFEST.bin))
      symlinkSync(`../${basename(path)}`, join(directory, 'bin', program))
    put(directory, 'man/man1/fleetctl.1', fleetctl())
    put(directory, 'man/man8/fleetd.8', fleetd())
    put(directory, 'copyright', copyright(runtime))
    put(directory, 'sbom.cdx.json', sbom(runtime.version))

    mkdirSync(out, { recursive: true })
    const file = resolve(out, `fleetd_${version}_${runtime.architecture}.tar.gz`)
    const reproducible = ['--sort=name', `--mtime=@${sourceDate()}`, '--owner=0', '--group=0', '--numeric-owner']
    run('tar', ['--create', '--gzip', '--format=gnu', ...reproducible, '--file', file, '-C', tree, 'fleetd'])
    return file
  })
}

if (import.meta.filename === process.argv[1]) await packageCommand(makeTar)
