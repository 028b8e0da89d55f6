import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Pair } from './pairs.ts'

const NPM = [
  ['typescript', '5.8.2', '5.8.3'],
  ['typescript', '5.8.3', '5.9.2'],
] as const
/** The Debian packages to measure. Mirrors drop old versions, so the two newest versions in apt's index are used. */
const DEBIAN = ['libssl3', 'git']

/** Runs a command that downloads one file, and returns the file's path. */
function download(dir: string, program: string, ...args: string[]): string {
  const cwd = mkdtempSync(join(dir, 'download-'))
  execFileSync(program, args, { cwd, stdio: 'pipe' })
  return join(cwd, readdirSync(cwd)[0]!)
}

function fromNpm(dir: string, name: string, version: string): string {
  const tree = mkdtempSync(join(dir, 'npm-'))
  execFileSync('tar', ['-xzf', download(dir, 'npm', 'pack', `${name}@${version}`), '-C', tree])
  return tree
}

function fromDebian(dir: string, name: string, version: string): string {
  const tree = mkdtempSync(join(dir, 'debian-'))
  execFileSync('dpkg-deb', ['-x', download(dir, 'apt-get', 'download', `${name}=${version}`), tree])
  return tree
}

/** Lists the versions of a package in apt's index, newest first. */
export function debianVersions(name: string): string[] {
  const lines = execFileSync('apt-cache', ['madison', name], { encoding: 'utf8' }).split('\n')
  return [...new Set(lines.filter(line => line.endsWith('Packages')).map(line => line.split('|')[1]!.trim()))]
}

/** Yields pairs of published npm and Debian package versions, downloading each pair on demand. */
export function* realPairs(dir: string): Generator<Pair> {
  mkdirSync(dir, { recursive: true })
  for (const [name, from, to] of NPM)
    yield {
      name: `${name} ${from} to ${to}`,
      kind: 'tree',
      before: fromNpm(dir, name, from),
      after: fromNpm(dir, name, to),
    }
  for (const name of DEBIAN) {
    const [to, from] = debianVersions(name)
    if (to === undefined || from === undefined) {
      process.stdout.write(`not compared: apt knows no two versions of ${name}\n`)
      continue
    }
    const [before, after] = [fromDebian(dir, name, from), fromDebian(dir, name, to)]
    yield { name: `${name} ${from} to ${to}`, kind: 'tree', before, after }
  }
}

/** Writes a tree as a reproducible tar, and returns its path. */
export function tarOf(tree: string, tar: string): string {
  execFileSync('tar', ['--sort=name', '--mtime=@0', '--owner=0', '--group=0', '-cf', tar, '-C', tree, '.'])
  return tar
}
