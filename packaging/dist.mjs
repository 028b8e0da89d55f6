// Replaces dist/ in one step. Each build has a directory of its own, and dist is a link to the newest. Node resolves
// the link when a program starts, so what a running program loads later still comes from its own build.
// It is plain JavaScript because build.mjs loads it before any dependency is installed.
import * as fs from 'node:fs'
import { basename, join, resolve } from 'node:path'

const CHECKOUT = resolve(import.meta.dirname, '..')
const DIST = join(CHECKOUT, 'dist')
/** Builds are at the depth of dist/, because fleetctl looks for packages in the directory above its own. */
const PREFIX = '.dist-'
/** A replaced build is kept this long for fleetctl, whose use of it cannot be seen. */
const KEEP_MS = 60 * 60_000

/**
 * Has `fill` write a new build, and makes that dist/. If `fill` fails, nothing changes.
 * @param {(directory: string) => Promise<void> | void} fill
 * @param {{ asDirectory?: boolean }} [options] `asDirectory` is for npm, which packs no link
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
      // It is another user's, as after `sudo npm start`.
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
