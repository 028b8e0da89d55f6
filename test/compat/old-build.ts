import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, rename, rm, symlink } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import { isInstalled } from '../../build.mjs'

/** The last release before `fleetctl deploy`. Everything that it offers has to keep working. */
export const OLD_COMMIT = '36cb64e9d40ee1c0e9040ba31695034d7f129636'

export const ROOT = resolve(import.meta.dirname, '../..')
export const OLD_ROOT = join(ROOT, 'node_modules/.cache/compat', OLD_COMMIT)
export const OLD_FLEETD = join(OLD_ROOT, 'dist/fleetd.js')
export const OLD_FLEETCTL = join(OLD_ROOT, 'dist/fleetctl.js')

/** Enough for `npm ci`, which the first build needs once the checkout's dependencies have moved on. */
export const BUILD_TIMEOUT_MS = 300_000

const run = promisify(execFile)

/** Builds the old release from git history, unless the cache has a build whose dependencies still match its lock file. */
export async function buildOldRelease(): Promise<void> {
  if (existsSync(OLD_FLEETD) && isInstalled(OLD_ROOT)) return
  // Not in the cache itself: esbuild ignores a tsconfig.json below node_modules.
  const scratch = await mkdtemp(join(tmpdir(), 'fleetd-compat-'))
  try {
    const tree = join(scratch, 'tree')
    await extractCommit(ROOT, tree)
    await provideDependencies(tree)
    await run(process.execPath, ['build.mjs'], { cwd: tree })
    await moveToCache(tree)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

export async function extractCommit(repository: string, tree: string): Promise<void> {
  await run('git', ['cat-file', '-e', `${OLD_COMMIT}^{commit}`], { cwd: repository }).catch((cause: unknown) => {
    throw new Error(
      `cannot build the old release: git does not find commit ${OLD_COMMIT.slice(0, 7)} in ${repository}; ` +
        'the compatibility tests need a clone with its history, so in a shallow one run "git fetch --unshallow"',
      { cause },
    )
  })
  await mkdir(tree)
  await run('git', ['archive', '--output', `${tree}.tar`, OLD_COMMIT], { cwd: repository })
  await run('tar', ['-xf', `${tree}.tar`, '-C', tree])
}

/** Borrows the checkout's packages if they are the versions that the old lock file names. */
async function provideDependencies(tree: string): Promise<void> {
  const modules = join(tree, 'node_modules')
  await symlink(join(ROOT, 'node_modules'), modules)
  if (isInstalled(tree)) return
  // npm would empty the checkout's node_modules through the link.
  await rm(modules)
  await run('npm', ['ci', '--include=dev', '--no-audit', '--no-fund', '--prefer-offline'], { cwd: tree })
}

/** The last step is a rename, so an interrupted run leaves nothing that looks like a build. */
async function moveToCache(tree: string): Promise<void> {
  await mkdir(dirname(OLD_ROOT), { recursive: true })
  const partial = await mkdtemp(`${OLD_ROOT}.partial-`)
  await cp(tree, partial, { recursive: true, verbatimSymlinks: true })
  await rm(OLD_ROOT, { recursive: true, force: true })
  await rename(partial, OLD_ROOT)
}
