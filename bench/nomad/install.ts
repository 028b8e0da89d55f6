import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import { unmet } from '../../test/support/needs.ts'

/** Returns the path of the Nomad binary, installing it from conda-forge if it is not cached. */
export function installNomad(): string {
  const prefix = resolve(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'fleetd-bench/nomad')
  const program = join(prefix, 'bin/nomad')
  if (existsSync(program)) return program
  if (unmet('micromamba') !== undefined)
    throw new Error(`cannot install Nomad: micromamba is not in the PATH; install it, or put Nomad at ${program}`)
  const { status } = spawnSync('micromamba', ['create', '-y', '-p', prefix, '-c', 'conda-forge', 'nomad'], {
    stdio: ['ignore', 2, 2],
  })
  if (status !== 0) throw new Error(`cannot install Nomad from conda-forge: micromamba exited with ${status}`)
  return program
}
