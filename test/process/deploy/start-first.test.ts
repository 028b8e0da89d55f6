// One host serves a steady load through Caddy while releases of BusyBox's httpd come and go. That server cuts
// its connections when it stops, and Caddy holds no request here, so any moment without an instance is a failure.
import { type ChildProcess, execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { busyboxImage, hostProgram, PODMAN_NEEDS, STATIC_BUSYBOX, tarOf, writeFiles } from '../../support/containers.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { DOCKER_NEEDS } from '../../support/docker.ts'
import { FULL } from '../../support/full.ts'
import { copyIngress } from '../../support/ingress.ts'
import { ISOLATED_HOST_NEEDS, startEngineHost, startResolver } from '../../support/isolated-host.ts'
import { underLoad } from '../../support/load.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit } from './fleet.ts'

const URL = 'https://shop.example.com/'
const REQUESTS_PER_SECOND = FULL ? 100 : 20
const NEEDS = ['caddy', 'curl', 'socat', STATIC_BUSYBOX, ...ISOLATED_HOST_NEEDS, ...PODMAN_NEEDS, ...DOCKER_NEEDS]

const SERVER = `
trap 'echo "$VERSION stopped" >>"$FLEET_DATA/events"; kill $!; exit' TERM
echo "$VERSION is starting"
test "$VERSION" != crashes || { echo 'cannot find module left-pad' >&2; exit 1; }
sleep "$START_SECONDS" & wait $!
# By itself httpd queues only nine connections. A burst after a pause of 100 ms would wait a second for TCP to retry.
/usr/bin/socat "TCP4-LISTEN:$PORT,reuseaddr,fork,backlog=511" 'EXEC:busybox httpd -i -h www,nofork' 2>/dev/null & wait $!`
const ERROR_PAGE = '#!/bin/sh\nprintf "Status: 500 Internal Server Error\\r\\n\\r\\n"'

// In a short run, test/netns/private-network/stacks.test.ts starts a container first under both engines.
const KINDS = FULL ? ['program', 'podman', 'docker'] : ['program']

describe.skipIf(lacks(...NEEDS)).for(KINDS)('start first: %s', kind => {
  let box: Sandbox
  let host: Awaited<ReturnType<typeof startEngineHost>>
  let daemon: Daemon
  let resolver: ChildProcess

  const get = (): string => {
    const [program, ...prefix] = host.within
    const curl = ['curl', '-sk', '--noproxy', '*', '--connect-to', '::127.0.0.1:', URL]
    return execFileSync(program!, [...prefix, 'sh', '-c', '"$@" || true', 'sh', ...curl], { encoding: 'utf8' })
  }
  const events = (): string[] => readFileSync(join(daemon.dir, 'data/shop/events'), 'utf8').trim().split('\n')

  async function release(VERSION: string, startSeconds: number, deadline: string, ...flags: string[]) {
    const page = VERSION === 'broken' ? { 'www/cgi-bin/index.cgi': ERROR_PAGE } : { 'www/index.html': VERSION }
    const directory = join(box.dir, 'apps', VERSION)
    const files = { ...page, 'server.sh': SERVER }
    const isProgram = kind === 'program'
    const image = { Cmd: ['sh', 'server.sh'], WorkingDir: '/' }
    await writeFiles(
      directory,
      isProgram
        ? files
        : { 'image.tar': await tarOf(await busyboxImage({ ...files, ...hostProgram('/usr/bin/socat') }, image)) },
    )
    execFileSync('chmod', ['-R', '755', directory])
    const run = {
      ...(isProgram ? { command: 'exec sh server.sh' } : { ports: ['${FLEET_PORT}:80'] }),
      env: { VERSION, START_SECONDS: startSeconds, PORT: isProgram ? '${FLEET_PORT}' : 80 },
      checks: [{ http: 'http://127.0.0.1:${FLEET_PORT}/', interval: '500ms', timeout: '5s' }],
      services: { web: { port: '${FLEET_PORT}' } },
      hooks: { drain: 'echo "$VERSION drained" >>"$FLEET_DATA/events"; sleep 1' },
    }
    const rollout = { order: 'start-first', minHealthy: '1s', deadline }
    const source = isProgram ? '.' : 'oci-archive:image.tar'
    return deploy(daemon, directory, { name: 'shop', source, run, rollout }, '--version', VERSION, ...flags)
  }

  async function expectAnswers(versions: string[], work: () => Promise<unknown>): Promise<void> {
    const { answers, slowestMs } = await underLoad(host.within, URL, REQUESTS_PER_SECOND, work)
    console.log(`${kind}: ${JSON.stringify(answers)}; the slowest request took ${slowestMs} ms`)
    expect(Object.keys(answers).sort(), JSON.stringify(answers)).toEqual(versions)
    // Other tests compete for the cores in a short run.
    if (FULL) expect(slowestMs).toBeLessThan(1_000)
  }

  /** Kills the daemon as soon as it logs each of the texts, and starts it again. */
  async function killAt(...texts: string[]): Promise<void> {
    for (const text of texts) {
      await eventually(text, () => daemon.log().includes(text), { seconds: 90, everyMs: 2, seen: daemon.log })
      daemon.kill('SIGKILL')
      await daemon.exited()
      daemon = await daemon.restart()
    }
  }

  const untilPhase = (phase: string) =>
    expect
      .poll(async () => (await daemon.json('rollout', 'status', '--app', 'shop')).phase, {
        timeout: 90_000,
        interval: 500,
      })
      .toBe(phase)

  beforeAll(async () => {
    box = await sandbox()
    host = await startEngineHost(kind, join(box.dir, 'host'))
    daemon = await box.start({ name: 'n0', group: 'web', init: true, within: host.within })
    resolver = startResolver(host.within, daemon.socket)
    const env = { DOMAIN: 'shop.example.com', SERVICE: 'web', CERTIFICATES: 'internal', HOLD: '0s', HTTP_PORT: 80 }
    expectExit(await release('v1', 0, '60s'), 0)
    expectExit(await daemon.ctl('deploy', copyIngress(join(box.dir, 'ingress'), env)), 0)
    await eventually('the site to answer', () => get() === 'v1', { seconds: 60, seen: get })
  })
  afterAll(async () => {
    // Stop the daemon first, or it would restart its containers.
    daemon?.kill('SIGKILL')
    resolver?.kill('SIGKILL')
    await host?.close()
    await box.close()
  })

  test('no request fails during a slow release, a crashing one and one that answers 500', async () => {
    await expectAnswers(['v1', 'v2'], async () => {
      expectExit(await release('v2', FULL ? 10 : 3, '60s'), 0)
      const crashed = await release('crashes', 0, '60s')
      expectExit(crashed, 3)
      expect(crashed.stdout + crashed.stderr).toContain('cannot find module left-pad')
      expect(crashed.stdout + crashed.stderr).not.toContain('v2 is starting')
      const broken = await release('broken', 0, '8s')
      expectExit(broken, 3)
      expect(broken.stdout + broken.stderr).toContain('500')
    })
    expect(events()).toEqual(['v1 drained', 'v1 stopped', 'broken stopped'])
    expect((await daemon.ctl('logs', 'shop')).stdout).toMatch(
      /v1 is starting.*v2 is starting.*left-pad.*broken is starting/s,
    )
  })

  test('no request fails during a restart and a rollback', async () => {
    const before = events().length
    await expectAnswers(['v1', 'v2'], async () => {
      expectExit(await daemon.ctl('rollback', 'shop'), 0)
      expectExit(await daemon.ctl('restart', 'shop'), 0)
    })
    expect(events().slice(before)).toEqual(['v2 drained', 'v2 stopped', 'v1 drained', 'v1 stopped'])
  })

  test.runIf(FULL)('no request fails if the daemon is killed at each step of an update', async () => {
    const before = events().length
    daemon = await daemon.restart()
    await expectAnswers(['v1', 'v3'], async () => {
      expectExit(await release('v3', 10, '60s', '--detach'), 0)
      await killAt('holds permit', 'starting the new instance', 'waiting for the new instance')
      await killAt('the new instance gets the traffic', 'draining the old one', 'hook drain')
      await killAt('releasing permit')
      await untilPhase('done')
    })
    expect(
      events()
        .slice(before)
        .filter(event => event !== 'v1 drained'),
    ).toEqual(['v1 stopped'])
  })

  test('no request fails if the daemon is killed while it gives a release up', async () => {
    const before = events().length
    daemon = await daemon.restart()
    await expectAnswers([FULL ? 'v3' : 'v1'], async () => {
      expectExit(await release('broken', 1, '6s', '--detach', '--force', '--version', 'broken-again'), 0)
      await killAt('waiting for the new instance', 'not healthy within', 'kept the old one')
      await untilPhase('rolled-back')
    })
    // A restarted daemon cannot know that the release never served, so it runs the drain hook.
    expect(
      events()
        .slice(before)
        .filter(event => event !== 'broken drained'),
    ).toEqual(['broken stopped'])
  })
})
