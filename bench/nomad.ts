// Compares fleetd with Nomad on a rolling update and on idle resource use. This file prepares the run, and
// nomad/compare.ts executes it in a network namespace that has only loopback.
// A short run: `npm run bench -- nomad --hosts 3 --settle 5 --window 5`.
import { spawnSync } from 'node:child_process'
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ability, unmet } from '../test/support/needs.ts'
import { createCgroups, removeCgroups } from './nomad/cgroups.ts'
import { inOwnProcessTable } from './nomad/hosts.ts'
import { installNomad } from './nomad/install.ts'
import { parseSettings, type Setting } from './nomad/setting.ts'

const NAMESPACES = ability('network and pid namespaces', 'unshare --net --pid --fork --mount-proc true')

try {
  const settings = parseSettings(process.argv.slice(2))
  const missing = unmet('root', 'ip', 'setpriv', NAMESPACES)
  if (missing !== undefined) throw new Error(`cannot run the Nomad benchmark without ${missing}`)
  const nomad = installNomad()
  // These signals stop the rest of the process group. Ignore them here, so that this process survives to clean up.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => {})
  for (const setting of settings) await compare(setting, nomad)
} catch (error) {
  console.error((error as Error).message)
  process.exitCode = 1
}

async function compare(setting: Setting, nomad: string): Promise<void> {
  const cgroups = createCgroups()
  const dir = mkdtempSync(join(tmpdir(), 'fleetd-bench-'))
  try {
    chmodSync(dir, 0o711)
    const script = [process.execPath, ...process.execArgv, join(import.meta.dirname, 'nomad/compare.ts')]
    const command = [...inOwnProcessTable('ip link set lo up'), ...script, JSON.stringify({ setting, nomad, cgroups })]
    const env = { ...process.env, TMPDIR: dir, XDG_CACHE_HOME: join(dir, 'cache') }
    const { status } = spawnSync('unshare', ['--net', ...command], { stdio: 'inherit', env })
    if (status !== 0) throw new Error(`the comparison on ${setting.hosts} hosts did not finish`)
  } finally {
    await removeCgroups(cgroups)
    rmSync(dir, { recursive: true, force: true })
  }
}
