// Replaces dist/ in one step. Each build has a directory of its own, and dist is a link to the newest. Node resolves
// the link when a program starts, so what a running program loads later still comes from its own build.
// It is plain JavaScript because build.mjs loads it before any dependency is installed.
import * as fs from 'node:fs'
import { basename, join, resolve } from 'node:path'

const CHECKOUT = resolve(import.meta.dirname, '..')
const DIST = join(CHECKOUT, 'dist')
/**
 * The name prefix of build directories. They sit beside dist/, because fleetctl looks for packages in the parent of its
 * own directory.
 */
const PREFIX = '.dist-'
/**
 * The minimum time to keep a replaced build, in case a running fleetctl still uses it. Only a daemon's use of a build
 * can be detected.
 */
const KEEP_MS = 60 * 60_000

/**
 * Calls `fill` to write a build into a new directory, which then replaces dist/. If `fill` fails, nothing changes.
 * @param {(directory: string) => Promise<void> | void} fill
 * @param {{ asDirectory?: boolean }} [options] `asDirectory` makes dist/ a real directory, as npm packs no symlinks
 */
export async function replaceDist(fill, { asDirectory = false } = {}) {
  const build = newBuild()
  try {
    await fill(build)
  } catch (error) {
    fs.rmSync(build, { recursive: true })
    throw error
  }
  const now = new Date()
  if (fs.existsSync(DIST)) fs.utimesSync(DIST, now, now)
  // A rename replaces a link by a link in one step, but neither a link by a directory nor the reverse.
  if (fs.lstatSync(DIST, { throwIfNoEntry: false })?.isDirectory()) fs.renameSync(DIST, newBuild())
  if (asDirectory) {
    fs.rmSync(DIST, { force: true })
    fs.renameSync(build, DIST)
  } else {
    fs.symlinkSync(basename(build), `${build}.link`)
    fs.renameSync(`${build}.link`, DIST)
  }
  deleteUnusedBuilds()
}

function newBuild() {
  const build = fs.mkdtempSync(join(CHECKOUT, PREFIX))
  fs.chmodSync(build, 0o755)
  return build
}

function deleteUnusedBuilds() {
  const old = fs
    .readdirSync(CHECKOUT)
    .filter(name => name.startsWith(PREFIX))
    .map(name => join(CHECKOUT, name))
    .filter(build => (fs.lstatSync(build, { throwIfNoEntry: false })?.mtimeMs ?? 0) < Date.now() - KEEP_MS)
  if (old.length === 0) return
  // A daemon has the native module of its build mapped for as long as it runs.
  const maps = memoryMaps()
  for (const build of old.filter(build => !maps.some(map => map.includes(`/${basename(build)}/`))))
    try {
      fs.rmSync(build, { recursive: true, force: true })
    } catch {
      // The old build belongs to another user, for example after `sudo npm start`.
    }
}

/** The mapped files of each process that this user may inspect. Daemons run only on Linux. */
function memoryMaps() {
  const pids = fs.existsSync('/proc') ? fs.readdirSync('/proc').filter(name => /^\d+$/.test(name)) : []
  return pids.flatMap(pid => {
    try {
      return [fs.readFileSync(`/proc/${pid}/maps`, 'utf8')]
    } catch {
      return []
    }
  })
}
