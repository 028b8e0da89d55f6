// To test another podman version (4.0 or later), put it first in PATH. The version matters: for example, 4.4 and later
// forward SIGTERM twice when podman is used through its API socket.
import { describe, expect, test } from 'vitest'
import { PODMAN_NEEDS } from '../../support/containers.ts'
import { DOCKER_NEEDS } from '../../support/docker.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import {
  testCheckProcesses,
  testFailedStart,
  testImageVolumes,
  testShellCommands,
  testTcpChecks,
  testUsage,
} from './engine-cases.ts'
import { ENGINE_KINDS, useEngineHost } from './engine-host.ts'
import { expectExit, httpCheck } from './fleet.ts'

const DOOMED = { minHealthy: '200ms', deadline: '10s' }

describe.skipIf(lacks(...PODMAN_NEEDS, ...DOCKER_NEEDS)).each(ENGINE_KINDS)('container engine %s', kind => {
  const host = useEngineHost(kind)
  const ctl = (...args: string[]) => host.daemon().ctl(...args)
  const untilState = (app: string, file: string) => eventually(`${file} of ${app}`, () => host.state(app, file))

  testImageVolumes(host)
  testShellCommands(host)
  testCheckProcesses(host)
  testFailedStart(host)
  testUsage(host)
  if (kind.startsWith('docker')) testTcpChecks(host)

  test('a HEALTHCHECK runs without a shell, triggers a rollback when it fails, and can be disabled', async () => {
    const config = { Healthcheck: { Test: ['CMD', 'cat', '/the page'], Interval: 3600e9 } }
    const files = { 'bin/.wh.sh': '' }
    const good = await host.deploy('checked', { config, files, script: 'sleep 1; touch "/the page"' })
    expectExit(good, 0)
    expect(good.stderr).not.toContain('has no run.checks')

    const broken = await host.deploy('checked', { config, files, rollout: DOOMED })
    expectExit(broken, 3)
    expect(broken.stderr).toMatch(/check HEALTHCHECK .*cat \/the page: exit 1: cat: can't open/)

    const unchecked = await host.deploy('checked', { config, files, run: { healthcheck: false } })
    expectExit(unchecked, 0)
    expect(unchecked.stderr).toContain('has no run.checks')
  })

  test.each([
    ['default', 'TERM', {}, {}],
    ['image', 'QUIT', { StopSignal: '3' }, {}],
    ['setting', 'USR1', { StopSignal: 'SIGQUIT' }, { stopSignal: 'usr1' }],
  ])(
    'stopping a container sends its stop signal exactly once (source: %s, signal: %s)',
    async (name, signal, config, run) => {
      const script = `
      for name in TERM QUIT USR1; do trap "echo $name >>/state/signals" $name; done
      touch /state/started
      until test -e /state/signals; do sleep 0.05 & wait || :; done
      for _ in 1 2 3 4 5 6 7 8 9 10; do sleep 0.1 & wait || :; done
      echo done >>/state/signals; exit`
      expectExit(await host.deploy(name, { script, config, run }), 0)
      await untilState(name, 'started')
      if (name === 'image') await host.restartDaemon()
      expectExit(await ctl('undeploy', name), 0)
      expect(await host.state(name, 'signals')).toBe(`${signal}\ndone\n`)
    },
  )

  test('a non-root container can write to volume files that a root container created', async () => {
    const script = 'id -u >>/state/db/log; touch /tmp/started'
    const run = { writable: ['tmp'], checks: [{ exec: 'test -e /tmp/started', timeout: '20s', interval: '200ms' }] }
    const rollout = { minHealthy: '200ms', deadline: '20s' }
    const asUser = { script: `busybox mkdir -p /state/db; ${script}`, config: { User: 'app' }, run, rollout }
    expectExit(await host.deploy('mixed', asUser), 0)
    const asRoot = `busybox rm -r /state/db; busybox mkdir -m 700 /state/db; ${script}`
    expectExit(await host.deploy('mixed', { script: asRoot, run, rollout }), 0)
    expectExit(await ctl('rollback', 'mixed'), 0)
    expect(await host.state('mixed', 'db/log')).toBe('0\n1234\n')
  })

  test('applies CPU and memory limits, logs an OOM kill, and finds no drift afterwards', async () => {
    const limits = 'cd /sys/fs/cgroup; cat cpu.max 2>&- || cat cpu/cpu.cfs_quota_us'
    const script = `(${limits}) >/state/quota
      until test -e /state/grow; do sleep 0.1; done; busybox rm /state/grow
      x=a; for _ in $(busybox seq 28); do x=$x$x; done`
    expectExit(await host.deploy('limited', { script, run: { resources: { memory: '32M', cpus: 0.5 } } }), 0)
    await eventually('the quota', async () => /^50000\b/.test(await host.state('limited', 'quota')))
    await host.touch('limited', 'grow')
    await eventually('the cause', () => host.daemon().log().includes('the program ended (out of memory, exit 137)'))
    for (const _ of ['first', 'second']) expectExit(await ctl('drift', '--scan'), 0)
  })

  test('does not mistake exit code 137 for an OOM kill', async () => {
    const run = { resources: { memory: '32M' } }
    const result = await host.deploy('killed', { script: 'exit 137', run, rollout: { ...DOOMED, minHealthy: '9s' } })
    expectExit(result, 1)
    expect(host.daemon().log()).toContain('the program ended (exit 137)')
  })

  test("preDeploy, scheduled jobs and fleetctl run each use a container with the app's volumes mounted", async () => {
    const jobs = { slow: { command: 'echo job >/state/job; sleep 3600', schedule: '*/5 * * * * *', timeout: '2s' } }
    const release = { preDeploy: 'echo migrating; echo once >>/state/migrations', jobs, run: { stopTimeout: '1s' } }
    const deployed = await host.deploy('tasks', release)
    expectExit(deployed, 0)
    expect(deployed.stdout).toContain('| migrating')
    await eventually('the timeout', async () => /slow .* timed out/.test((await ctl('jobs', 'tasks')).stdout), 60)
    const read = await ctl('run', 'tasks', '--', 'sh', '-c', 'cat /state/migrations /state/job; exit 9')
    expect(read).toMatchObject({ code: 9, stdout: 'once\njob\n' })
    expectExit(await ctl('undeploy', 'tasks'), 0)
  })

  test.skipIf(kind.startsWith('podman'))('a health check passes through a published port', async () => {
    const run = { ports: ['8080:80'], checks: [httpCheck(8080)] }
    expectExit(await host.deploy('web', { script: 'httpd -h /www', files: { 'www/index.html': 'hello' }, run }), 0)
  })
})
