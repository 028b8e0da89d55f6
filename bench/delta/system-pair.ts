import { execFileSync } from 'node:child_process'
import { readdirSync, rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { Pair } from './pairs.ts'
import { debianVersions } from './real-pairs.ts'

const CHECKOUT = resolve(import.meta.dirname, '../..')
const PACKAGE = 'libssl3'

/** Builds examples/machine twice with the same fleetd, once for each of the two newest versions of PACKAGE. */
export function systemPair(dir: string): Pair {
  const [to, from] = debianVersions(PACKAGE)
  if (to === undefined || from === undefined)
    throw new Error(`cannot build a system update: apt knows no two versions of ${PACKAGE}; run "apt-get update"`)
  const run = (program: string, ...args: string[]) => execFileSync(program, args, { cwd: CHECKOUT, stdio: 'inherit' })
  run('npm', 'run', '--silent', 'package:deb', '--', '--out', dir)
  const deb = join(dir, readdirSync(dir).find(file => file.endsWith('.deb'))!)
  const build = (version: string, out: string): string => {
    run(join(CHECKOUT, 'examples/machine/build'), '--deb', deb, '--package', `${PACKAGE}=${version}`, out)
    rmSync(join(out, 'disk.img'))
    return join(out, 'image')
  }
  const [before, after] = [build(from, join(dir, 'system.1')), build(to, join(dir, 'system.2'))]
  return { name: `${PACKAGE} ${from} to ${to}`, kind: 'tree', before, after }
}
