import { execFile } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rename, rm, symlink } from 'node:fs/promises'
import { createServer, type Server } from 'node:net'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { isInstalled } from '../../build.mjs'

export const ROOT = resolve(import.meta.dirname, '../..')

/** An earlier fleetd release that the current version must stay compatible with, and the paths of its build. */
export interface OldRelease {
  readonly version: string
  readonly commit: string
  readonly root: string
  readonly fleetd: string
  readonly fleetctl: string
}

function releaseAt(version: string, commit: string): OldRelease {
  const root = join(ROOT, 'node_modules/.cache/compat', commit)
  return { version, commit, root, fleetd: join(root, 'dist/fleetd.js'), fleetctl: join(root, 'dist/fleetctl.js') }
}

export const V0_1: OldRelease = releaseAt('0.1', '36cb64e9d40ee1c0e9040ba31695034d7f129636')
export const V0_2: OldRelease = releaseAt('0.2', 'b4a3b74ff3e665f077238a871ea65544b690fc83')
export const V0_3: OldRelease = releaseAt('0.3', 'b574fc80930087cf6f3cf46398a5f65d7c006500')
export const RELEASES: readonly OldRelease[] = [V0_1, V0_2, V0_3]

// The OLD_* constants refer to 0.1, the last release without `fleetctl deploy`.
export const OLD_COMMIT: string = V0_1.commit
export const OLD_ROOT: string = V0_1.root
export const OLD_FLEETD: string = V0_1.fleetd
export const OLD_FLEETCTL: string = V0_1.fleetctl
export const buildOldRelease = (): Promise<void> => buildRelease(V0_1)

/** The time limit for building an old release, including `npm ci` if its dependencies differ from the current ones. */
export const BUILD_TIMEOUT_MS = 300_000

const LOCK_POLL_MS = 100

/** The time limit for each command of a build. It is below BUILD_TIMEOUT_MS, so that the error names the command. */
const COMMAND_TIMEOUT_MS = 240_000

const run = (program: string, args: string[], cwd?: string): Promise<unknown> =>
  promisify(execFile)(program, args, { cwd, timeout: COMMAND_TIMEOUT_MS, killSignal: 'SIGKILL' })

/** Builds a release from git history. Reuses a cached build if its installed dependencies still match its lock file. */
export async function buildRelease(release: OldRelease): Promise<void> {
  const lock = await lockOf(release.root)
  try {
    if (!existsSync(release.fleetd) || !isInstalled(release.root)) await build(release)
  } finally {
    lock.close()
  }
}

/**
 * Acquires the lock that keeps concurrent test files from building `root` at the same time. The lock is an abstract
 * Unix socket, so the kernel releases it if the holder is killed.
 */
async function lockOf(root: string): Promise<Server> {
  for (;;) {
    const server = createServer().listen(`\0fleetd-compat-${hash('sha1', root)}`)
    try {
      await once(server, 'listening')
      return server
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error
      await sleep(LOCK_POLL_MS)
    }
  }
}

async function build({ commit, root }: OldRelease): Promise<void> {
  // Build in a temporary directory, because the cache is under node_modules, where esbuild ignores tsconfig.json.
  const scratch = await mkdtemp(join(tmpdir(), 'fleetd-compat-'))
  try {
    const tree = join(scratch, 'tree')
    await extractCommit(ROOT, commit, tree)
    await provideDependencies(tree)
    await run(process.execPath, ['build.mjs'], tree)
    await moveToCache(tree, root)
  } finally {
    await rm(scratch, { recursive: true, force: true })
  }
}

export async function extractCommit(repository: string, commit: string, tree: string): Promise<void> {
  await run('git', ['cat-file', '-e', `${commit}^{commit}`], repository).catch((cause: unknown) => {
    throw new Error(
      `cannot build the old release: git does not find commit ${commit.slice(0, 7)} in ${repository}; ` +
        'the compatibility tests need a clone with its history, so in a shallow one run "git fetch --unshallow"',
      { cause },
    )
  })
  await mkdir(tree)
  await run('git', ['archive', '--output', `${tree}.tar`, commit], repository)
  await run('tar', ['-xf', `${tree}.tar`, '-C', tree])
}

/**
 * Links this checkout's node_modules into `tree` if the versions match the old lock file, and otherwise runs `npm ci`.
 */
async function provideDependencies(tree: string): Promise<void> {
  const modules = join(tree, 'node_modules')
  await symlink(join(ROOT, 'node_modules'), modules)
  if (isInstalled(tree)) return
  // Remove the symlink first, or `npm ci` would follow it and empty this checkout's node_modules.
  await rm(modules)
  await run('npm', ['ci', '--include=dev', '--no-audit', '--no-fund', '--prefer-offline'], tree)
}

/**
 * Moves a build into the cache and renames it into place. A move between file systems is a copy, and an interrupted one
 * must not be mistaken for a full build.
 */
async function moveToCache(tree: string, root: string): Promise<void> {
  await mkdir(dirname(root), { recursive: true })
  const partial = await mkdtemp(`${root}.partial-`)
  await run('mv', ['--no-target-directory', tree, partial])
  await rm(root, { recursive: true, force: true })
  await rename(partial, root)
}
