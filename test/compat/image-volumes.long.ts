import { beforeAll, describe, expect, test } from 'vitest'
import { ENGINE_KINDS, useEngineHost } from '../process/deploy/engine-host.ts'
import { expectExit } from '../process/deploy/fleet.ts'
import { PODMAN_NEEDS } from '../support/containers.ts'
import { FLEETD } from '../support/daemons.ts'
import { DOCKER_NEEDS } from '../support/docker.ts'
import { lacks } from '../support/needs.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from './old-build.ts'

beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)

describe.skipIf(lacks(...PODMAN_NEEDS, ...DOCKER_NEEDS)).each(ENGINE_KINDS)('%s', kind => {
  const host = useEngineHost(kind, { program: V0_3.fleetd })

  test("a container that fleetd 0.3 started keeps the data and the owners in its image's VOLUME", async () => {
    const script =
      'echo row >>/db/rows; busybox stat -c %u /db/rows >>/db/rows; busybox chown 70 /db/rows; touch /ready'
    const release = { script, config: { Volumes: { '/db': {} } }, run: { checks: [{ exec: 'test -e /ready' }] } }
    expectExit(await host.deploy('db', release), 0)
    await host.restartDaemon({ program: FLEETD })
    expectExit(await host.deploy('db', { ...release, preDeploy: 'true' }), 0)
    expect((await host.daemon().ctl('run', 'db', '--', 'cat', '/db/rows')).stdout).toBe('row\n0\nrow\n70\n')
  })
})
