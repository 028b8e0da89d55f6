// Builds system images for tests with examples/machine/build, and caches them by a hash of their inputs.
import { execFile, execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import {
  existsSync,
  lstatSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  utimesSync,
} from 'node:fs'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { ROOT } from '../../packaging/project.ts'

export const EXAMPLE = join(ROOT, 'examples/machine')
const TEST_OVERLAY = join(import.meta.dirname, 'overlay')
const CACHE = resolve(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'fleetd-test/machine')
/**
 * How long an unused system image stays cached. The period must outlast any test, but is kept short because each image
 * takes nearly 1 GB and becomes obsolete whenever fleetd changes.
 */
const KEEP_UNUSED_MS = 60 * 60_000

const run = promisify(execFile)

export interface System {
  /** The disk that a new machine boots. */
  readonly disk: string
  /** The directory to pass to `fleetctl image build`. Tests share this directory and must not modify it. */
  readonly image: string
}

export interface SystemOptions {
  readonly packages?: readonly string[]
  /** Directories that are copied over the system, after the tests' own overlay. */
  readonly overlays?: readonly string[]
}

/** Builds the system image that is initially installed on each VM. The image deliberately has an outdated libssl3. */
export const installedSystem = (): Promise<System> => buildSystem({ packages: [`libssl3=${libsslVersions().older}`] })

/** Builds the same system as `installedSystem`, but with the newest libssl3. */
export const updatedSystem = (): Promise<System> => buildSystem({ packages: [`libssl3=${libsslVersions().newest}`] })

export function libsslVersions(): { readonly newest: string; readonly older: string } {
  const rows = execFileSync('apt-cache', ['madison', 'libssl3'], { encoding: 'utf8' }).trim().split('\n')
  const [newest, older] = new Set(rows.map(row => row.split('|')[1]?.trim()))
  if (newest === undefined || older === undefined)
    throw new Error('apt offers fewer than two versions of libssl3; enable bookworm-security and bookworm-updates')
  return { newest, older }
}

export async function buildSystem({ packages = [], overlays = [] }: SystemOptions): Promise<System> {
  const deb = await fleetdPackage()
  const debianInputs = ['steps/debian', 'passwd', 'group'].map(file => join(EXAMPLE, file))
  const base = join(CACHE, `debian-${fingerprint(debianInputs, packages)}.tar`)
  const allOverlays = [TEST_OVERLAY, ...overlays]
  const inputs = [deb, ...['build', 'common.sh', 'steps', 'overlay'].map(file => join(EXAMPLE, file)), ...allOverlays]
  const out = join(CACHE, `system-${fingerprint(inputs, [base])}`)
  if (!existsSync(out)) {
    const partial = `${out}.${process.pid}`
    console.log(`building a system with ${packages.join(', ')}`)
    await run(join(EXAMPLE, 'build'), [
      ...['--deb', deb, '--base', base],
      ...(existsSync(base) ? [] : packages.flatMap(name => ['--package', name])),
      ...allOverlays.flatMap(overlay => ['--overlay', overlay]),
      partial,
    ])
    renameSync(partial, out)
  }
  utimesSync(out, new Date(), new Date())
  removeUnused()
  return { disk: join(out, 'disk.img'), image: join(out, 'image') }
}

/** Builds this checkout's Debian package and returns its path. `npm run test:machine` builds it once for all tests. */
export async function fleetdPackage(): Promise<string> {
  // A fixed date keeps the package identical across commits that do not change fleetd.
  const env = { ...process.env, SOURCE_DATE_EPOCH: '1700000000' }
  const args = ['run', '--silent', 'package:deb', '--', '--out', join(ROOT, 'tmp/machine')]
  process.env.FLEETD_TEST_DEB ??= (await run('npm', args, { cwd: ROOT, env })).stdout.trim().split('\n').at(-1)!
  return process.env.FLEETD_TEST_DEB
}

function fingerprint(paths: readonly string[], words: readonly string[]): string {
  const hash = createHash('sha256').update(JSON.stringify(words))
  const add = (path: string): void => {
    const stats = lstatSync(path)
    if (stats.isSymbolicLink()) hash.update(readlinkSync(path))
    else if (stats.isFile()) hash.update(`${stats.mode & 0o100}`).update(readFileSync(path))
    else
      for (const name of readdirSync(path).sort()) {
        hash.update(`/${name}\0`)
        add(join(path, name))
      }
  }
  for (const path of paths) add(path)
  return hash.digest('hex').slice(0, 16)
}

function removeUnused(): void {
  for (const name of readdirSync(CACHE).filter(name => name.startsWith('system-')))
    if (Date.now() - statSync(join(CACHE, name)).mtimeMs > KEEP_UNUSED_MS)
      rmSync(join(CACHE, name), { recursive: true, force: true })
}
