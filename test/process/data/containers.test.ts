import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { PODMAN_NEEDS } from '../../support/containers.ts'
import { DOCKER_NEEDS } from '../../support/docker.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { ENGINE_KINDS, useEngineHost } from '../deploy/engine-host.ts'
import { expectExit } from '../deploy/fleet.ts'
import { SOON } from '../placement/support.ts'
import { RARELY, sh, succeeds, takeSnapshot } from './support.ts'

/** Writes a counter to two files in turn, so that only a copy of one instant has them at most one apart. */
const COUNTER = `
n=$(cat /state/a 2>/dev/null || :); echo "started at \${n:-0}" >>/state/starts
while :; do n=$((n + 1)); for file in a z; do echo $n >/state/new; busybox mv /state/new /state/$file; done; sleep 0.01; done &`

for (const kind of FULL ? ENGINE_KINDS : (["podman's socket"] as const))
  describe.skipIf(lacks('restic', ...(kind.startsWith('podman') ? PODMAN_NEEDS : DOCKER_NEEDS)))(
    `snapshots under ${kind}`,
    () => {
      const host = useEngineHost(kind)
      const ctl = (...args: string[]) => succeeds(host.daemon(), ...args)
      const release = { script: COUNTER, config: { User: 'app' } }

      test('a container is paused for its snapshot, and runs on the restored volume', async () => {
        expectExit(await host.deploy('count', { ...release, data: RARELY }), 0)
        const tar = join(host.daemon().dir, '../count.tar')
        const id = await takeSnapshot(host.daemon(), 'count')
        await ctl('data', 'export', 'count', tar, '--snapshot', id)
        const [a, z] = await Promise.all(
          ['a', 'z'].map(async file => Number(await sh('tar -xOf "$1" "./volumes/state/$2"', tar, file))),
        )
        expect([0, 1]).toContain(a! - z!)
        await expect.poll(async () => Number(await host.state('count', 'a')), SOON).toBeGreaterThan(a!)

        await ctl('data', 'restore', 'count', id)
        await expect.poll(() => host.state('count', 'starts'), SOON).toBe(`started at 0\nstarted at ${a}\n`)

        await sh('mkdir "$1.d"; echo 5000000 >"$1.d/a"; tar -C "$1.d" -cf "$1" a', tar)
        await ctl('data', 'import', 'count', tar, '--volume', 'state')
        await expect.poll(() => host.state('count', 'starts'), SOON).toBe('started at 5000000\n')
      })

      test('an exclusive container is killed if the daemon freezes, and starts again afterwards', async () => {
        const placement = { exclusive: true, failover: '10s' }
        expectExit(await host.deploy('single', { ...release, placement }), 0)
        const hasStopped = async () => {
          const before = await host.state('single', 'a')
          await sleep(1_000)
          return before === (await host.state('single', 'a'))
        }
        expect(await hasStopped()).toBe(false)
        host.daemon().kill('SIGSTOP')
        await expect
          .poll(hasStopped, SOON)
          .toBe(true)
          .finally(() => host.daemon().kill('SIGCONT'))
        await expect.poll(hasStopped, SOON).toBe(false)
      })

      test('data.dump and data.load run in the container', async () => {
        const data = { ...RARELY, dump: 'cat /state/starts', load: 'cat >/state/loaded' }
        expectExit(await host.deploy('dumped', { ...release, data }), 0)
        await ctl('data', 'restore', 'dumped', await takeSnapshot(host.daemon(), 'dumped'))
        expect(await host.state('dumped', 'loaded')).toBe('started at 0\n')
      })
    },
  )
