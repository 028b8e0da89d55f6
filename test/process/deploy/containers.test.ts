import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import * as containers from '../../support/containers.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import { bodyAt, deploy, expectExit, httpCheck, PATIENT, untilAlive, webFleet } from './fleet.ts'

const { busyboxImage, PODMAN_NEEDS, privatePodman, run, startRegistry, tarOf, writeFiles } = containers
const DOOMED = { minHealthy: '300ms', deadline: '8s' }

/** A web server script that runs as a user defined in the image, and logs each start to a volume. */
const SERVER = `#!/bin/sh
trap 'exit 0' TERM
echo "starting $(cat /www/index.html)" | busybox tee -a /state/starts
test "$(cat /www/index.html)" != broken || { echo 'cannot open the database' >&2; exit 1; }
httpd -f -p 8080 -h /www & wait`

const imageOf = (version: string) =>
  busyboxImage({ 'bin/server': SERVER, 'www/index.html': version }, { User: 'app', Cmd: ['server'] })

const runOn = (port: number) => ({
  ports: [`\${FLEET_ADDRESS}:${port}:8080`],
  volumes: ['state:/state'],
  checks: [httpCheck(port)],
})

const isSkipped = lacks('root', ...PODMAN_NEEDS, 'skopeo', 'docker-registry')

describe.skipIf(isSkipped)('container deploys', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let closePodman: () => Promise<void>
  let ownRegistry: string

  beforeAll(async () => {
    closePodman = await privatePodman()
    box = await sandbox()
    ownRegistry = `127.0.0.1:${await freePort()}`
    hosts = await webFleet(box, 2, index => (index === 0 ? { flags: ['--oci', ownRegistry] } : {}))
  })
  afterAll(async () => {
    // Stop the daemons first, or they would restart their containers.
    for (const host of hosts) host.kill('SIGKILL')
    await Promise.all(hosts.map(host => host.exited()))
    await closePodman()
    await box.close()
  })

  const answers = (port: number) => Promise.all(hosts.map((_, index) => bodyAt(index, port)))
  const containersOf = (name: string) => run('podman', 'ps', '--all', '--quiet', `--filter=name=fleetd-${name}-`)

  async function push(version: string, to: string): Promise<void> {
    const layout = join(box.dir, 'layouts', version)
    await writeFiles(layout, await imageOf(version))
    await run('skopeo', 'copy', '--dest-tls-verify=false', `oci:${layout}`, `docker://${to}`)
  }

  /**
   * Deploys v1 and v2, expects a broken version to be rolled back, and scans for drift twice. Returns the app's port.
   */
  async function deployUpgradeAndFail(name: string, sourceOf: (version: string) => Promise<string>): Promise<number> {
    const port = await freePort()
    const release = async (version: string, rollout = PATIENT) => {
      const file = { name, source: await sourceOf(version), run: { ...runOn(port), hooks: { drain: 'test -d /www' } } }
      return deploy(hosts[0], join(box.dir, 'apps'), { ...file, rollout })
    }
    expectExit(await release('v1'), 0)
    expect(await answers(port)).toEqual(['v1', 'v1'])
    expectExit(await release('v2'), 0)
    expect(await answers(port)).toEqual(['v2', 'v2'])

    const before = await containersOf(name)
    expectExit(await release('v2'), 0)
    expect(await containersOf(name)).toBe(before)

    const broken = await release('broken', DOOMED)
    expectExit(broken, 3)
    expect(broken.stderr).toContain('cannot open the database')
    await eventually('v2 to answer again', async () => (await answers(port)).every(each => each === 'v2'))
    for (const host of [...hosts, ...hosts]) expectExit(await host.ctl('drift', '--scan'), 0)
    const starts = await readFile(join(hosts[0].dir, 'data', name, 'volumes/state/starts'), 'utf8')
    expect(starts).toMatch(/^starting v1\nstarting v2\n/)
    return port
  }

  test('deploys, upgrades, scales and undeploys a container from an oci-archive', async () => {
    const port = await deployUpgradeAndFail('archive', async version => {
      await writeFiles(join(box.dir, 'apps'), { 'image.tar': await tarOf(await imageOf(version)) })
      return 'oci-archive:image.tar'
    })

    const before = await containersOf('archive')
    hosts[1]!.kill('SIGKILL')
    await hosts[1]!.exited()
    expect(await answers(port)).toEqual(['v2', 'v2'])
    hosts[1] = await hosts[1]!.restart()
    await eventually('the adoption', () =>
      hosts[1]!.log().includes('adopted the program that was running before fleetd restarted'),
    )
    await untilAlive(hosts[0], 2)
    expect(await containersOf('archive')).toBe(before)

    expectExit(await hosts[0].ctl('scale', 'archive', '1'), 0)
    await eventually('one container to be left', async () => /^\w+\s*$/.test(await containersOf('archive')))

    expectExit(await hosts[0].ctl('undeploy', 'archive'), 0)
    expect(await containersOf('archive')).toBe('')
    await eventually('its images to go', async () => !(await run('podman', 'images')).includes('fleetd-archive'))
  })

  test('deploys a container from a Docker registry', async () => {
    const registry = await startRegistry(box.dir)
    onTestFinished(() => void registry.stop())
    const sourceOf = async (version: string) => {
      await push(version, `${registry.address}/team/shop:${version}`)
      return `docker://${registry.address}/team/shop:${version}`
    }
    // Hosts upgrade and roll back in the same way for every source, so a short run leaves that to the test above.
    if (FULL) return void (await deployUpgradeAndFail('pulled', sourceOf))
    const port = await freePort()
    const file = { name: 'pulled', source: await sourceOf('v1'), run: runOn(port) }
    expectExit(await deploy(hosts[0], join(box.dir, 'apps'), file), 0)
    expect(await answers(port)).toEqual(['v1', 'v1'])
  })

  test("deploys an image from the fleet's registry through fleet://", async () => {
    const port = await freePort()
    await push('v3', `${ownRegistry}/team/shop:v3`)
    const checks = [{ exec: 'test -w "$FLEET_DATA"', interval: '1s', timeout: '10s', failures: 10 }, httpCheck(port)]
    const file = { name: 'pushed', source: 'fleet://team/shop:v3', run: { ...runOn(port), checks } }
    expectExit(await deploy(hosts[0], join(box.dir, 'apps'), file), 0)
    expect(await answers(port)).toEqual(['v3', 'v3'])
  })

  test("rolls out an image from the fleet's registry to a container layer declared in the host's config", async () => {
    const port = await freePort()
    const page = join(box.dir, 'page.html')
    await writeFile(page, 'from the host', { mode: 0o644 })
    const layer = { driver: 'container', ...runOn(port), volumes: ['state:/state', `${page}:/www/page.html:ro`] }
    for (const index of hosts.keys()) hosts[index] = await hosts[index]!.restart({ layers: { own: layer } })
    await untilAlive(hosts[0], 2)
    await push('v4', `${ownRegistry}/own:v4`)
    expectExit(await hosts[0].ctl('image', 'sign', 'own:v4'), 0)
    const plan = ['--layer', 'own', '--image', 'own:v4', '--min-healthy', '300ms', '--deadline', '60s']
    expectExit(await hosts[0].ctl('rollout', 'start', ...plan), 0)
    expect(await answers(port)).toEqual(['v4', 'v4'])
    expect(await bodyAt(1, port, '/page.html')).toBe('from the host')
  })
})
