import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { busyboxImage, PODMAN_NEEDS, privatePodman, tarOf, writeFiles } from '../../support/containers.ts'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { pinsOf } from '../../support/pins.ts'
import { deploy, expectExit, webFleet } from '../deploy/fleet.ts'

/** The uid of user `app` in the image. */
const APP_UID = '1234'
const SOURCE = 'oci-archive:image.tar'

test.skipIf(lacks('root', ...PODMAN_NEEDS))(
  'deploy warns if a shared uid exposes a container to another program',
  async () => {
    const closePodman = await privatePodman({ hasNetwork: false })
    const box = await sandbox()
    let [host] = await webFleet(box, 1)
    onTestFinished(async () => {
      // Stop the daemon first, or it would restart its container.
      host.kill('SIGKILL')
      await host.exited()
      await closePodman()
      await box.close()
    })
    const apps = join(box.dir, 'apps')
    const server = "#!/bin/sh\ntrap 'exit 0' TERM\nbusybox sleep 3600 & wait"
    const image = await busyboxImage({ 'bin/server': server }, { User: 'app', Cmd: ['server'] })
    await writeFiles(apps, { value: 'correct horse', 'image.tar': await tarOf(image) })
    expectExit(await host.ctl('secret', 'set', 'KEY', '--from-file', join(apps, 'value')), 0)
    expectExit(await deploy(host, apps, { name: 'boxed', source: SOURCE, run: { secrets: ['KEY'] } }), 0)

    async function warningsOf(file: object): Promise<string> {
      const result = await deploy(host, apps, { name: 'other', ...file }, '--dry-run')
      expectExit(result, 0)
      return result.stderr
    }
    expect(await warningsOf({ run: { command: 'true', user: APP_UID } })).toContain(
      'other can read the secrets of boxed',
    )
    expect(await warningsOf({ run: { command: 'true' } })).not.toContain('same user')
    expect(await warningsOf({ source: SOURCE, run: { user: APP_UID } })).not.toContain('same user')

    expectExit(await deploy(host, apps, { name: 'boxed', source: SOURCE, run: { volumes: ['state:/state'] } }), 0)
    expect(pinsOf(box.dir)).toHaveLength(1)
    expect(await warningsOf({ run: { command: 'true', user: APP_UID } })).not.toContain('same user')
    expectExit(await deploy(host, apps, { name: 'boxed', source: SOURCE, run: { volumes: ['/anonymous'] } }), 0)
    expect(pinsOf(box.dir)).toEqual([])

    // Simulate a daemon in a container that mounts the host's engine socket. That engine cannot see the daemon's
    // mounts.
    const socket = join(box.dir, 'docker.sock')
    const mountSocket = `touch ${socket} && mount --bind ${socket} ${socket} && exec "$@"`
    expectExit(await host.ctl('undeploy', 'boxed'), 0)
    host = await host.restart({ within: ['unshare', '--mount', 'sh', '-c', mountSocket, 'sh'] })
    expectExit(await deploy(host, apps, { name: 'boxed', source: SOURCE, run: { volumes: ['state:/state'] } }), 0)
    expect(await warningsOf({ run: { command: 'true', user: APP_UID } })).toContain(
      'other can redirect the volumes of boxed',
    )
    expectExit(await deploy(host, apps, { name: 'boxed', source: SOURCE, run: { volumes: ['/anonymous'] } }), 0)
    expect(await warningsOf({ run: { command: 'true', user: APP_UID } })).not.toContain('same user')
  },
)
