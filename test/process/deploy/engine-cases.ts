// Tests that hold for every container engine. CI runs each on one engine, and engines.long.ts on all.
import { readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect, test } from 'vitest'
import type { UsageView } from '../../../protocol/index.ts'
import { hostProgram, run } from '../../support/containers.ts'
import { getJson } from '../../support/http.ts'
import { eventually } from '../../support/wait.ts'
import type { useEngineHost } from './engine-host.ts'
import { expectExit } from './fleet.ts'

type EngineHost = ReturnType<typeof useEngineHost>

const countOf = async (pattern: string): Promise<number> => Number(await run('pgrep', '-fc', pattern).catch(() => 0))

export function testImageVolumes(host: EngineHost): void {
  const ctl = (...args: string[]) => host.daemon().ctl(...args)

  test("an image's VOLUME starts with the image's files, and keeps its data until the app is purged", async () => {
    const files = {
      'srv/db/': { uid: 70 },
      'srv/db/rows': { uid: 1234, text: 'first\n' },
      'var/db': { link: '../srv/db' },
    }
    const config = { User: 'app', Volumes: { '/var/db/': {}, '/state/below': {}, '/cache': {} } }
    const script = 'echo row >>/var/db/rows; echo below >>/state/below/rows; touch /tmp/ready'
    const run = { volumes: ['state:/state', '/cache'], writable: ['tmp'], checks: [{ exec: 'test -e /tmp/ready' }] }
    const release = { files, config, script, run }
    expectExit(await host.deploy('db', release), 0)
    expect((await ctl('run', 'db', '--', 'busybox', 'stat', '-Lc%u', '/var/db')).stdout).toBe('70\n')
    expectExit(await host.deploy('db', { ...release, preDeploy: 'echo migrated >>/var/db/rows' }), 0)
    const { stdout } = await ctl('run', 'db', '--', 'cat', '/var/db/rows', '/state/below/rows')
    expect(stdout).toBe('first\nrow\nmigrated\nrow\nbelow\nbelow\n')
    const data = join(host.daemon().dir, 'data')
    expect(readdirSync(join(data, 'db/image-volumes')).sort().join()).toMatch(/^state-below-\w+,var-db-\w+$/)

    const named = await host.deploy('db', { ...release, run: { ...run, volumes: ['rows:/var/db'] } })
    expectExit(named, 5)
    expect(named.stderr).toMatch(/the volume for \/var\/db is empty.* "\.\/image-volumes\/var-db-\w+:\/var\/db"/)
    expect(named.stderr).toContain('warning: run.volumes no longer lists state')
    expectExit(await ctl('undeploy', 'db', '--purge'), 0)
    await expect.poll(() => readdirSync(data), { timeout: 20_000 }).not.toContain('db')
  })
}

/** Logs each signal, and takes a while to stop. Its worker must get no signal. */
const SERVER = `#!/bin/sh
for name in TERM INT; do trap "echo $name >>/state/log" $name; done
(trap 'echo worker >>/state/log' TERM; sleep 3600 & wait) &
touch /state/started
until test -e /state/log; do sleep 0.05 & wait $!; done
for _ in 1 2 3 4 5; do sleep 0.1 & wait $!; done
echo done >>/state/log`

const SHELL_COMMANDS = {
  chain: { shell: 'dash', run: { command: 'cd /state && server; echo next >>/state/log' } },
  pipe: { shell: 'busybox', run: { command: ['sh', '-c', 'sh -c "server; :" | cat'] } },
  entrypoint: { shell: 'bash', config: { Entrypoint: ['/bin/start'] } },
  interrupt: { shell: 'dash', run: { command: 'cd /state && server; :' }, config: { StopSignal: 'SIGINT' } },
  forwarding: { shell: 'dash', run: { command: "trap 'kill $!; wait' TERM; server & wait" } },
}

export function testShellCommands(host: EngineHost, names = Object.keys(SHELL_COMMANDS)): void {
  test.each(names)('a server behind a shell gets its stop signal once, and time to stop: %s', async name => {
    const { shell, run, config } = SHELL_COMMANDS[name]
    const files = {
      ...(shell === 'busybox' ? {} : hostProgram(`/bin/${shell}`)),
      'bin/sh': { link: shell },
      'bin/server': SERVER,
      'bin/start': '#!/bin/sh\nserver\n:',
    }
    expectExit(await host.deploy(name, { files, config, run }), 0)
    await eventually('the server to start', () => host.state(name, 'started'))
    expectExit(await host.daemon().ctl('undeploy', name), 0)
    expect(await host.state(name, 'log')).toBe(`${name === 'interrupt' ? 'INT' : 'TERM'}\ndone\n`)
  })
}

export function testCheckProcesses(host: EngineHost): void {
  const probesOf = async (app: string): Promise<number> => (await host.state(app, 'probes')).length
  async function monitorsAfter(app: string, probes: number): Promise<number> {
    const until = (await probesOf(app)) + probes
    await eventually(`${probes} probes`, async () => (await probesOf(app)) >= until)
    return countOf(`conmon .*${dirname(process.env.CONTAINERS_CONF ?? '/no/podman')}/`)
  }
  const healthIs = (app: string, health: string) =>
    eventually(`${app} to be ${health}`, async () => {
      const { members } = await host.daemon().json('members')
      return members[0].layers.find(({ layer }) => layer === app).health === health
    })

  test('an exec check leaves no processes behind, even if it times out or the daemon is killed', async () => {
    const hang = `sleep 9${process.pid}`
    const exec = `echo >>/state/probes; test ! -e '/state/hang' || ${hang} || exit 1`
    const findsNoCheck = { exec: '! busybox ps | busybox grep "[u]nseen" # unseen', interval: '1h', timeout: '20s' }
    const checks = [{ exec, interval: '100ms', timeout: '700ms' }, findsNoCheck]
    // Like many servers, this first process reaps no orphans.
    expectExit(await host.deploy('probed', { run: { checks, command: ['sleep', '3600'], stopTimeout: '1s' } }), 0)
    const before = await monitorsAfter('probed', 1)
    expect(await monitorsAfter('probed', 8)).toBeLessThanOrEqual(before + 2)
    await host.touch('probed', 'hang')
    expect(await monitorsAfter('probed', 4)).toBeLessThanOrEqual(before + 4)
    await healthIs('probed', 'failing')
    expect(await countOf(`^${hang}`)).toBeLessThanOrEqual(1)
    await eventually('a probe to hang', async () => (await countOf(`^${hang}`)) === 1)
    host.daemon().kill('SIGKILL')
    await eventually('that probe to end', async () => (await countOf(`^${hang}`)) === 0)
    await host.remove('probed', 'hang')
    await host.restartDaemon()
    await healthIs('probed', 'passing')
    expectExit(await host.daemon().ctl('undeploy', 'probed'), 0)
  })

  test('the HEALTHCHECK of an image without a shell leaves no processes behind', async () => {
    const files = { 'bin/.wh.sh': '', check: '#!/bin/busybox sh\necho >>/state/probes' }
    const config = { Healthcheck: { Test: ['CMD', '/check'], Interval: 1e8 } }
    expectExit(await host.deploy('bare', { files, config }), 0)
    const before = await monitorsAfter('bare', 1)
    expect(await monitorsAfter('bare', 6)).toBeLessThanOrEqual(before + 3)
    expectExit(await host.daemon().ctl('undeploy', 'bare'), 0)
  })
}

export function testFailedStart(host: EngineHost): void {
  test('a release without checks is rolled back if its container never starts', async () => {
    expectExit(await host.deploy('stuck', {}), 0)
    const rollout = { minHealthy: '1ms', deadline: '20s' }
    const result = await host.deploy('stuck', { run: { command: ['/missing'] }, rollout })
    expectExit(result, 3)
    expect(result.stderr).toContain('/missing')
  })
}

/** The engine must have a network. */
export function testTcpChecks(host: EngineHost): void {
  test('a tcp check of a published port passes only if the container listens behind it', async () => {
    const run = { ports: ['8081:80'], checks: [{ tcp: 'localhost:8081' }] }
    expectExit(await host.deploy('port', { script: 'httpd -p 80', run }), 0)
    const script = 'httpd -p 81; httpd -p 127.0.0.1:80'
    const result = await host.deploy('port', { script, run, rollout: { minHealthy: '200ms', deadline: '10s' } })
    expectExit(result, 3)
    expect(result.stderr).toContain('nothing listens on port 80 of the container')
  })
}

export function testUsage(host: EngineHost): void {
  test("measures the container and not its engine's client, and counts its tmpfs but not its file cache", async () => {
    const [MIB, POLL] = [1024 * 1024, { timeout: 60_000, interval: 500 }]
    const script = `busybox dd if=/dev/zero of=/dev/shm/held bs=1M count=24
      busybox dd if=/dev/zero of=/state/rows bs=1M count=40 conv=fsync
      until test -e /state/burn; do sleep 0.5; done
      sh -c 'ulimit -t 1; while :; do :; done' || busybox rm /state/burn
      until busybox rm /state/crash; do sleep 0.5; done 2>/dev/null; exit 1`
    expectExit(await host.deploy('measured', { script }), 0)
    const usage = async () => (await getJson<UsageView>(host.daemon(), '/v1/usage?app=measured')).hosts[0]!.apps[0]!
    await expect.poll(async () => (await usage()).data?.bytes, POLL).toBeGreaterThanOrEqual(40 * MIB)
    const before = await usage()
    expect(before.memoryBytes).toBeGreaterThan(24 * MIB)
    expect(before.memoryBytes).toBeLessThan(40 * MIB)
    await host.touch('measured', 'burn')
    await expect.poll(async () => (await usage()).cpuSeconds, POLL).toBeGreaterThan(before.cpuSeconds + 0.8)
    await host.touch('measured', 'crash')
    await expect.poll(usage, POLL).toMatchObject({ restarts: 1, instances: 1 })
    await expect.poll(async () => (await usage()).memoryBytes, POLL).toBeGreaterThan(24 * MIB)
    expect((await usage()).cpuSeconds).toBeGreaterThan(before.cpuSeconds + 0.8)
    await host.restartDaemon()
    await expect.poll(async () => (await usage()).memoryBytes, POLL).toBeGreaterThan(24 * MIB)
    expectExit(await host.daemon().ctl('undeploy', 'measured', '--purge'), 0)
  })
}
