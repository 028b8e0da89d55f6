// The same rolling update by fleetd and by Nomad, and what their agents cost at rest. This file prepares the run, and
// nomad/compare.ts does it in a network namespace with only loopback.
// A short run: `npm run bench -- nomad --hosts 3 --settle 5 --window 5`.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { ability, unmet } from '../test/support/needs.ts'
import { createCgroups, removeCgroups } from './nomad/cgroups.ts'
import { inOwnProcessTable } from './nomad/hosts.ts'
import { installNomad } from './nomad/install.ts'
import { parseSettings } from './nomad/setting.ts'

const NAMESPACES = ability('network and pid namespaces', 'unshare --net --pid --fork --mount-proc true')

try {
  const settings = parseSettings(process.argv.slice(2))
  const missing = unmet('root', 'ip', 'setpriv', NAMESPACES)
  if (missing !== undefined) throw new Error(`cannot run the Nomad benchmark without ${missing}`)
  const nomad = installNomad()
  // Ctrl-C ends the comparison, and this process stays to clean up.
  process.on('SIGINT', () => {})
  for (const setting of settings) {
    const cgroups = createCgroups()
    const compare = [process.execPath, ...process.execArgv, join(import.meta.dirname, 'nomad/compare.ts')]
    const command = [...inOwnProcessTable('ip link set lo up'), ...compare, JSON.stringify({ setting, nomad, cgroups })]
    const { status } = spawnSync('unshare', ['--net', ...command], { stdio: 'inherit' })
    await removeCgroups(cgroups)
    if (status !== 0) throw new Error(`the comparison on ${setting.hosts} hosts failed`)
  }
} catch (error) {
  console.error((error as Error).message)
  process.exitCode = 1
}
