import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { busyboxImage, PODMAN_NEEDS, privatePodman, run, tarOf } from '../../support/containers.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { bodyAt, deploy, expectExit, httpCheck, PATIENT, webFleet } from './fleet.ts'

const SOON = { timeout: 60_000, interval: 250 }

/** Serves a text that differs from start to start. */
const SERVER = `#!/bin/sh
trap 'exit 0' TERM
cat /proc/sys/kernel/random/uuid > /www/index.html
httpd -f -p 8080 -h /www & wait`

describe.skipIf(lacks('root', ...PODMAN_NEEDS))('a container that hangs', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let closePodman: () => Promise<void>

  beforeAll(async () => {
    closePodman = await privatePodman()
    box = await sandbox()
    hosts = await webFleet(box, 2)
  })
  afterAll(async () => {
    // Stop the daemons first, or they would restart their containers.
    for (const host of hosts) host.kill('SIGKILL')
    await Promise.all(hosts.map(host => host.exited()))
    await closePodman()
    await box.close()
  })

  test('is restarted by a daemon that has adopted it, and that reaches no voter', async () => {
    const [port, source] = [await freePort(), join(box.dir, 'image.tar')]
    const image = await busyboxImage({ 'bin/server': SERVER, 'www/index.html': '' }, { Cmd: ['server'] })
    await writeFile(source, await tarOf(image))
    const checks = [{ ...httpCheck(port), timeout: '2s', failures: 1, startPeriod: '5s' }]
    const file = {
      name: 'shop',
      source: `oci-archive:${source}`,
      run: { ports: [`\${FLEET_ADDRESS}:${port}:8080`], checks },
      placement: { replicas: 1, hosts: ['n1'], failover: '2s' },
      rollout: { ...PATIENT, deadline: '15s' },
    }
    expectExit(await deploy(hosts[0], join(box.dir, 'app'), file), 0)
    const before = await bodyAt(1, port)

    for (const host of hosts) host.kill('SIGKILL')
    await Promise.all(hosts.map(host => host.exited()))
    const container = (await run('podman', 'ps', '--quiet', '--filter=name=fleetd-shop-')).trim()
    const processes = await run('podman', 'top', container, 'hpid', 'comm')
    process.kill(Number(/(\d+)\s+httpd/.exec(processes)![1]), 'SIGSTOP')
    hosts[1] = await hosts[1]!.restart()
    await expect.poll(hosts[1].log, SOON).toContain('restarted the program, because it kept failing check http')
    await expect.poll(() => bodyAt(1, port), SOON).toSatisfy(body => body !== '' && body !== before)
  })
})
