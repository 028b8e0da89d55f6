// Installs missing packages and runs the VM tests. Usage: npm run test:machine -- [FILE]... [vitest flags]
import { execFileSync, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { unmet } from '../support/needs.ts'
import { fleetdPackage, installedSystem } from './systems.ts'

const PACKAGES = [
  ...['mmdebstrap', 'e2fsprogs', 'fdisk', 'dosfstools', 'mtools'],
  ...['qemu-system-x86', 'qemu-utils', 'ovmf', 'syslinux', 'iproute2', 'dnsmasq-base', 'curl'],
  ...['packer', 'openssh-client', 'openssh-server'],
]

function isInstalled(name: string): boolean {
  const { stdout } = spawnSync('dpkg-query', ['--show', '--showformat=${db:Status-Status}', name], { encoding: 'utf8' })
  return stdout === 'installed'
}

const missing = unmet('root', 'apt-get')
if (missing !== undefined) {
  console.error(`cannot run the machine tests without ${missing}; run them as root on Debian 12`)
  process.exit(2)
}

// Update apt's package lists even if nothing is missing, because the tests choose libssl versions from them.
execFileSync('sh', ['-c', 'apt-get update -qq || true'], { stdio: 'inherit' })
const absent = PACKAGES.filter(name => !isInstalled(name))
if (absent.length > 0)
  execFileSync('apt-get', ['install', '-qq', '--no-install-recommends', ...absent], {
    stdio: 'inherit',
    env: { ...process.env, DEBIAN_FRONTEND: 'noninteractive' },
  })

process.env.FLEETD_TEST_DEB = await fleetdPackage()
await installedSystem()

const vitest = ['vitest', 'run', '--config', join(import.meta.dirname, 'vitest.config.ts'), ...process.argv.slice(2)]
process.exit(spawnSync('npx', vitest, { stdio: 'inherit' }).status ?? 1)
