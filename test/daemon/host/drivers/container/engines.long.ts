// Checks that fleetd interprets images as real podman and Docker do, and tests one-off containers on both.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import pino from 'pino'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { environmentWith } from '../../../../../daemon/base/environment.ts'
import { createContainerRuntime } from '../../../../../daemon/host/drivers/container/container-runtime.ts'
import type { Invocation } from '../../../../../daemon/host/drivers/process/program.ts'
import { type NodeId, settings, sha256 } from '../../../../../protocol/index.ts'
import { busyboxImage, type Files, PODMAN_NEEDS, privatePodman, writeFiles } from '../../../../support/containers.ts'
import { DOCKER_NEEDS, startDocker } from '../../../../support/docker.ts'
import { lacks } from '../../../../support/needs.ts'
import { eventually } from '../../../../support/wait.ts'

async function useDocker(): Promise<() => Promise<void>> {
  const docker = await startDocker()
  for (const [name, value] of Object.entries(docker.env)) vi.stubEnv(name, value)
  return async () => {
    vi.unstubAllEnvs()
    await docker.close()
  }
}

const ENGINES = { podman: () => privatePodman({ hasNetwork: false }), docker: useDocker }

const start = ({ command, env }: Invocation) =>
  spawn(command[0]!, command.slice(1), { env: environmentWith(env), stdio: ['pipe', 'pipe', 'inherit'] })

describe.skipIf(lacks(...PODMAN_NEEDS, ...DOCKER_NEEDS)).each(['podman', 'docker'] as const)('engine %s', engine => {
  let close: () => Promise<void>
  beforeAll(async () => {
    close = await ENGINES[engine]()
  })
  afterAll(() => close())

  async function appOf(files: Files, config: object) {
    const dir = await mkdtemp(join(tmpdir(), 'fleetd-engine-'))
    const [data, slot] = [join(dir, 'data'), join(dir, 'slots/a')]
    await writeFiles(slot, await busyboxImage(files, config))
    await writeFiles(dir, { 'container/engine': engine })
    const secrets = { resolve: async () => ({}), redact: (output: string) => output }
    const host = { variables: async () => ({}), dataDirectory: () => data, manifestOf: () => undefined, secrets }
    const runtime = createContainerRuntime({
      node: 'n1' as NodeId,
      layer: 'shop',
      directory: dir,
      host: { ...host, releaseUsers: undefined },
      log: pino({ level: 'silent' }),
    })
    onTestFinished(async () => {
      await runtime.stopped()
      await rm(dir, { recursive: true })
    })
    const image = sha256(Buffer.from(dir))
    const instanceOf = (run: object) => ({
      image,
      slot,
      fromRelease: true,
      run: settings.runSchema.parse(run),
      env: { FLEET_DATA: data },
    })
    return { dir, data, runtime, instanceOf }
  }

  const WITHOUT_ACCOUNTS = { 'etc/.wh.passwd': '', 'etc/.wh.group': '' }
  const LINKED = {
    'usr/lib/passwd': 'web:x:33:44::/:/bin/sh\n',
    'usr/lib/group': 'www:x:55:\n',
    'etc/passwd': { link: '../usr/lib/passwd' },
    'etc/group': { link: '/usr/lib/group' },
  }

  it.each<[string, string, Files, string]>([
    ['app', 'a supplementary group', { 'etc/group': 'app:x:2345:\nstaff:x:50:app\n' }, '1234:2345 50'],
    ['1234', 'an account', {}, '1234:2345'],
    ['4321', 'no account', {}, '4321:0'],
    ['app:staff', 'both names', {}, '1234:50'],
    ['1000680000:7', 'no account', {}, '1000680000:7'],
    ['65532', 'no /etc/passwd', WITHOUT_ACCOUNTS, '65532:0'],
    ['web', 'a linked /etc/passwd', LINKED, '33:44'],
    ['web:www', 'a linked /etc/group', LINKED, '33:55'],
  ])(
    "with USER %s in an image with %s, chowns FLEET_DATA to the container's uid and gid",
    async (User, _with, files, ids) => {
      const { data, runtime, instanceOf } = await appOf(files, { User })
      const command = 'touch $FLEET_DATA/file && echo $(id -u):$(id -G)'
      expect(await text(start(await runtime.invocation(instanceOf({ command }))).stdout)).toBe(`${ids}\n`)
      const { uid, gid } = await stat(data)
      expect(`${uid}:${gid}`).toBe(ids.split(' ')[0])
    },
  )

  it('rejects a user name when the image has no /etc/passwd', async () => {
    const { runtime, instanceOf } = await appOf(WITHOUT_ACCOUNTS, { User: 'app' })
    await expect(runtime.activate(instanceOf({}))).rejects.toThrow(/image has no user "app"/)
  })

  it("runs a one-off container with stdin or a terminal without disturbing the app's main container", async () => {
    const { dir, data, runtime, instanceOf } = await appOf({}, { User: 'app' })
    const run = { writable: ['tmp'], ports: engine === 'docker' ? ['8080:80'] : [] }
    const serve = "trap 'cat /tmp/own >$FLEET_DATA/kept; exit' TERM; echo main >/tmp/own; echo up; sleep 100 & wait"
    const served = instanceOf({ ...run, command: serve })
    await once(start(await runtime.invocation(served)).stdout, 'data')

    const oneOff = runtime.oneOff('1', join(dir, 'run-1'))
    const command = 'test ! -e /tmp/own && id -u && cat'
    const client = start(
      await oneOff.invocation(instanceOf({ ...run, command, user: '7' }), { hasInput: true, hasTerminal: false }),
    )
    client.stdin.end('typed')
    expect(await text(client.stdout)).toBe('7\ntyped')
    const waiting = instanceOf({
      ...run,
      command: "trap 'echo stopped; exit' TERM; test -t 0 && echo up; sleep 100 & wait",
    })
    const terminal = await oneOff.invocation(waiting, { hasInput: false, hasTerminal: true })
    const { stdout } = start(terminal)
    let output = ''
    stdout.on('data', chunk => (output += chunk))
    await eventually('a terminal', () => output.includes('up'))
    await once(start({ command: terminal.stopCommand, env: {} }), 'exit')
    await eventually('the stop signal', () => output.includes('stopped'))
    await oneOff.remove()

    await runtime.stop(served.run)
    expect(await readFile(join(data, 'kept'), 'utf8')).toBe('main\n')
    expect((await stat(data)).uid).toBe(1234)
  })
})
