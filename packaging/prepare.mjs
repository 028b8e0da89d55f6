// npm's `prepare` script: builds dist/ for `npm pack` and for an install from git or from a checkout.
// It is plain JavaScript because it runs before any dependency is installed.
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, realpathSync, unlinkSync } from 'node:fs'
import { join } from 'node:path'

const { npm_command: command, npm_config_global_prefix: prefix, _PACOTE_NO_PREPARE_: gitClones } = process.env

// Skip the build for `npm ci`: build.mjs itself runs that command, and the other npm scripts do their own build. Also
// skip it for `npx fleetctl` once dist/ exists, or every command would rebuild.
const isNeeded = command !== 'ci' && !(command === 'exec' && existsSync('dist/fleetctl.js'))

// For a git URL, npm first runs `npm install` in a temporary clone, and then this script again to pack the clone.
if (gitClones !== undefined) undoGlobalLink()
else if (isNeeded) {
  node('build.mjs', '--install')
  node('--import', 'tsx', 'packaging/npm.ts')
}

/**
 * Works around `npm install --global GIT_URL`. npm runs a nested install in a temporary clone, which inherits --global.
 * That replaces the package's empty install directory with a link to the clone, and npm later deletes the clone.
 * Recreating the directory is enough as long as the package has no dependencies, which npm would be unpacking there at
 * the same time.
 */
function undoGlobalLink() {
  if (prefix === undefined) return
  const target = join(prefix, 'lib/node_modules', JSON.parse(readFileSync('package.json', 'utf8')).name)
  if (!existsSync(target) || realpathSync(target) !== realpathSync('.') || realpathSync(target) === target) return
  unlinkSync(target)
  mkdirSync(target)
}

/** @param {string[]} args */
function node(...args) {
  // The npm commands of the build work on this directory, whatever flags the outer npm has.
  const local = { npm_config_global: 'false', npm_config_location: 'user', npm_config_dry_run: 'false' }
  const { status } = spawnSync(process.execPath, args, { stdio: 'inherit', env: { ...process.env, ...local } })
  if (status !== 0) process.exit(status ?? 1)
}
