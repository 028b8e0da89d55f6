import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { erase } from '../../../rollout/index.ts'
import { PODMAN_NEEDS } from '../../support/containers.ts'
import { DOCKER_NEEDS } from '../../support/docker.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { useEngineHost } from '../deploy/engine-host.ts'
import { expectExit } from '../deploy/fleet.ts'

describe.skipIf(lacks(...PODMAN_NEEDS, ...DOCKER_NEEDS)).each(['podman', "podman's socket", 'docker'] as const)(
  'with %s',
  kind => {
    const host = useEngineHost(kind)

    test('a daemon whose directory was emptied except for data/ stops the old container with its stop signal', async () => {
      const script = "trap 'echo cleanly > /state/stopped; exit' INT; echo started > /state/started"
      expectExit(await host.deploy('db', { script, run: { stopSignal: 'SIGINT' } }), 0)
      await eventually('the container to start', () => host.state('db', 'started'))
      const { dir } = host.daemon()
      host.daemon().kill('SIGKILL')
      await host.daemon().exited()
      for (const name of readdirSync(dir)) if (name !== 'data') await erase(join(dir, name))

      await host.restartDaemon()
      expect(await host.state('db', 'stopped')).toBe('cleanly\n')
    })
  },
)
