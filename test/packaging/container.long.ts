import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { DEBIAN_NEEDS, installed } from '../support/debian.ts'
import { lacks } from '../support/needs.ts'

// Builds the Containerfile on the same Debian image that the package tests boot.

const isSkipped = lacks(...DEBIAN_NEEDS, 'podman')

/** Podman's default network would add a bridge and firewall rules to this machine. */
const BUILD = ['build', '--network', 'host']

const dir = mkdtempSync(join(tmpdir(), 'fleetd-container-'))
const podman = (...args: string[]): string =>
  execFileSync('podman', ['--root', join(dir, 'root'), '--runroot', join(dir, 'run'), ...args], {
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
  })
afterAll(() => {
  // Remove the images first, because podman would otherwise keep their layers mounted.
  if (!isSkipped) podman('rmi', '--all', '--force')
  rmSync(dir, { recursive: true, force: true })
})

test.skipIf(isSkipped)('the Containerfile builds an image that runs the daemon as user fleetd', async () => {
  const context = join(dir, 'context')
  mkdirSync(join(context, 'packaging'), { recursive: true })
  cpSync(resolve(import.meta.dirname, '../../packaging/Containerfile'), join(context, 'packaging/Containerfile'))
  await makeDeb({ version: '0.9.0', architecture: ownArchitecture(), out: join(context, 'packages') })
  podman('import', '--quiet', installed(), 'localhost/debian')
  const deb = `packages/fleetd_0.9.0_${ownArchitecture()}.deb`
  const build = [...BUILD, '--build-arg', 'BASE=localhost/debian']
  build.push('--build-arg', `DEB=${deb}`)
  podman(...build, '-f', join(context, 'packaging/Containerfile'), '-t', 'localhost/fleetd', context)

  const [image] = JSON.parse(podman('inspect', 'localhost/fleetd')) as { Config: Record<string, unknown> }[]
  expect(image!.Config).toMatchObject({ User: 'fleetd', StopSignal: 'SIGTERM', Volumes: { '/var/lib/fleetd': {} } })
  const flags = '--init --operator-key /tmp/operator.key --name boxed --web off --no-mdns --listen 127.0.0.1:0'
  const file = join(dir, 'Containerfile')
  writeFileSync(
    file,
    [
      'FROM localhost/fleetd',
      `RUN ${(image!.Config.Entrypoint as string[]).join(' ')} ${flags} & \\`,
      '  timeout 60 sh -c "until fleetctl members; do sleep 0.2; done"; id -un; kill $!; wait $!',
    ].join('\n'),
  )
  const said = podman(...BUILD, '-f', file, dir)
  expect(said).toMatch(/^boxed +alive/m)
  expect(said).toMatch(/^fleetd$/m)
})
