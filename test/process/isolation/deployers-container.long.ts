import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { buildRelease, V0_3 } from '../../compat/old-build.ts'
import { operator } from '../../compat/support.ts'
import { busyboxImage, PODMAN_NEEDS, privatePodman, tarOf, writeFiles } from '../../support/containers.ts'
import { fleetctl, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { expectExit, PATIENT } from '../deploy/fleet.ts'
import { deployOf, OWN_USER, usersOf } from './app-users.ts'

test.skipIf(lacks('root', ...PODMAN_NEEDS))(
  "a deployer's container gains no user for a later program, no port of another app and no path of the host",
  async () => {
    const closePodman = await privatePodman({ hasNetwork: false })
    const box = await sandbox()
    const host = await box.start({
      name: 'n0',
      init: true,
      group: 'web',
      flags: ['--release-users', 'root', '--release-users', 'daemon'],
    })
    onTestFinished(async () => {
      // Stop the daemon first, or it would restart its container.
      host.kill('SIGKILL')
      await host.exited()
      await closePodman()
      await box.close()
    })
    const deployer = (...args: string[]) =>
      fleetctl(['--api', `unix:${host.socket}`, '--key', join(box.dir, 'ci.key'), ...args])
    const { publicKey } = JSON.parse((await deployer('--format', 'json', 'key', 'new')).stdout)
    await host.json('policy', 'edit', '--add-deployer', publicKey, '--apps', 'blog', '--groups', 'web')

    const project = join(box.dir, 'boxed')
    const record = 'echo "$(busybox id -u):$(busybox id -g)" >> "$FLEET_DATA/starts"'
    const server = `#!/bin/sh\ntrap 'exit 0' TERM\n${record}\nbusybox sleep 3600 & wait`
    const image = await busyboxImage({ 'bin/server': server }, { Cmd: ['server'] })
    await writeFiles(project, { 'image.tar': await tarOf(image), 'shared/file': '' })
    async function container(run: object): Promise<string[]> {
      const file = { name: 'blog', group: 'web', source: 'oci-archive:image.tar', run, rollout: PATIENT }
      await writeFiles(project, { 'deploy.yaml': stringify(file) })
      return ['deploy', project]
    }
    const started = (count: number) => eventually(`start ${count}`, () => usersOf(host, 'blog')[count - 1])

    expectExit(await deployer(...(await container({ user: 'auto' }))), 0)
    const own = await started(1)
    expect(own).toMatch(OWN_USER)

    // The container makes the user the owner of the app's data, which must not count as having that user.
    expectExit(await deployer(...(await container({ user: '1:1' }))), 0)
    expect(await started(2)).toBe('1:1')
    for (const [at, user] of ['daemon', 'root'].entries()) {
      expectExit(await deployer(...deployOf(box, 'blog', { user })), 0)
      expect(await started(3 + at)).toBe(own)
    }

    // The database does not listen, as during a restart, so the engine would find its port free.
    expectExit(
      await host.ctl(...deployOf(box, 'db', { user: 'daemon', services: { db: { port: 15432, drain: '10ms' } } })),
      0,
    )
    expect(await deployer(...(await container({ ports: ['15432:80'] })), '--dry-run')).toMatchObject({
      code: 5,
      stderr: expect.stringContaining('port 15432 belongs to app db'),
    })

    // The cache listens on a port that it does not declare.
    const cachePort = await freePort()
    const command = `exec busybox httpd -f -p 127.0.0.1:${cachePort}`
    expectExit(await host.ctl(...deployOf(box, 'cache', { user: 'daemon', command, checks: [] })), 0)
    const onCachePort = await container({ ports: [`${cachePort}:80`] })
    await expect
      .poll(async () => (await deployer(...onCachePort, '--dry-run')).stderr, { timeout: 30_000 })
      .toContain(`port ${cachePort} belongs to app cache`)

    const shared = `${join(project, 'shared')}:/shared`
    expectExit(await host.ctl(...(await container({ volumes: [shared] }))), 0)
    expectExit(await deployer(...(await container({ volumes: [shared], env: { NEW: '1' } }))), 0)
    const greedy = await container({ volumes: [shared, `${join(host.dir, 'data')}:/apps`] })
    expect(await deployer(...greedy)).toMatchObject({
      code: 5,
      stderr: expect.stringContaining('may not add the volume'),
    })
    // fleetctl 0.3 does not tell the preflight check who will sign.
    await buildRelease(V0_3)
    async function isRefusedByHost(deploy: string[], reason: string): Promise<void> {
      expectExit(await operator(V0_3.fleetctl, box, host, join(box.dir, 'ci.key')).run(...deploy, '--detach'), 0)
      const explanation = async () => (await host.ctl('rollout', 'explain', 'n0')).stdout.replaceAll(/\s+/g, ' ')
      await expect.poll(explanation, { timeout: 30_000, interval: 500 }).toContain(reason)
    }
    await isRefusedByHost(greedy, 'a deployer key may not add the volume')
    expectExit(await host.ctl('rollout', 'abort', '--app', 'blog'), 0)
    await isRefusedByHost(await container({ ports: ['15432:80'] }), 'port 15432 belongs to app db')
  },
)
