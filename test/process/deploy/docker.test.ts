// Quick tests against a real Docker engine. engines.long.ts runs the slower tests against every container engine.
import { describe, expect, test } from 'vitest'
import { DOCKER_NEEDS } from '../../support/docker.ts'
import { lacks } from '../../support/needs.ts'
import { testTcpChecks, testUsage } from './engine-cases.ts'
import { useEngineHost } from './engine-host.ts'
import { expectExit } from './fleet.ts'

describe.skipIf(lacks(...DOCKER_NEEDS))('Docker with userns-remap', () => {
  const host = useEngineHost('docker with userns-remap')
  testTcpChecks(host)
  testUsage(host)

  test('a release whose HEALTHCHECK fails does not deploy', async () => {
    const config = { Healthcheck: { Test: ['CMD-SHELL', 'test -e /ready'] } }
    const result = await host.deploy('broken', { config, rollout: { minHealthy: '200ms', deadline: '6s' } })
    expectExit(result, 1)
    expect(result.stderr).toMatch(/check HEALTHCHECK .*test -e \/ready/)
    expect(result.stderr).not.toContain('has no run.checks')
  })

  test('a rollback from a root to a non-root image honours STOPSIGNAL and keeps the volume writable', async () => {
    const healthy = { Healthcheck: { Test: ['CMD', 'test', '-e', '/tmp/started'] } }
    const run = { writable: ['tmp'] }
    const script = 'id -u >>/state/log; touch /tmp/started'
    expectExit(await host.deploy('shop', { script, run, config: { ...healthy, User: 'app' } }), 0)
    const asRoot = `trap 'echo QUIT >>/state/log; exit' QUIT; busybox mv /state/log /state/old; cat /state/old >/state/log`
    const config = { ...healthy, StopSignal: 'SIGQUIT' }
    expectExit(await host.deploy('shop', { script: `${asRoot}; ${script}`, run, config }), 0)
    expectExit(await host.daemon().ctl('rollback', 'shop'), 0)
    expect(await host.state('shop', 'log')).toBe('1234\n0\nQUIT\n1234\n')
  })
})
