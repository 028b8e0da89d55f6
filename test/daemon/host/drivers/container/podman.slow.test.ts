import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { chmod, mkdir, readFile, rename, rm, stat, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { environmentWith } from '../../../../../daemon/base/environment.ts'
import { runHook } from '../../../../../daemon/host/drivers/hooks.ts'
import type { ProgramInstance, Runtime } from '../../../../../daemon/host/drivers/runtime.ts'
import { sha256 } from '../../../../../protocol/index.ts'
import { busyboxImage, PODMAN_NEEDS, privatePodman, run, writeFiles } from '../../../../support/containers.ts'
import { lacks, MOUNTS } from '../../../../support/needs.ts'
import { pinsOf } from '../../../../support/pins.ts'
import { data, dir, image, instanceOf, runtimeOf, signal, slot, useDirectories } from './runtime-support.ts'

useDirectories()

describe.skipIf(lacks(...MOUNTS, ...PODMAN_NEEDS))('container runtime with podman', () => {
  let close: () => Promise<void>
  beforeAll(async () => {
    close = await privatePodman({ hasNetwork: false })
  })
  afterAll(() => close())
  beforeEach(async () => writeFiles(slot, await busyboxImage({ 'var/cache/old': '' }, { User: 'app', Cmd: ['id'] })))

  async function start(runtime: Runtime, instance: ProgramInstance): Promise<ChildProcess> {
    const { command, env } = await runtime.invocation(instance)
    return spawn(command[0]!, command.slice(1), { env: environmentWith(env), stdio: ['ignore', 'pipe', 'inherit'] })
  }
  const outputOf = async (runtime: Runtime, instance: ProgramInstance): Promise<string> =>
    text((await start(runtime, instance)).stdout!)
  const containers = (): Promise<string> => run('podman', 'ps', '--all', '--quiet')

  it("lets the image's user write to FLEET_DATA, volumes and writable paths", async () => {
    const command = 'id -u; touch $FLEET_DATA/a /db/b /up/c /var/cache/d && echo written; touch /ro/e 2>&- || echo not'
    const volumes = ['db:/db', './files/up:/up', 'ro:/ro:ro', '/anonymous']
    const instance = instanceOf({ command, volumes, writable: ['var/cache'] })
    expect(await outputOf(runtimeOf(), instance)).toBe('1234\nwritten\nnot\n')
    for (const path of ['a', 'volumes/db/b', 'files/up/c']) expect((await stat(join(data, path))).uid).toBe(1234)
    expect((await stat(data)).mode & 0o777).toBe(0o700)
  })

  it.each([
    ['a volume', 'app', 'db:/db', 'volumes/db'],
    ['the directory above a volume', 'app', 'db:/db', 'volumes'],
    ['a file that is mounted', 'app', './volumes/db/file:/db/file', 'volumes/db/file'],
    ['a volume that a root container has opened to all', '0', 'db:/db', 'volumes/db'],
  ])(
    'mounts the originally validated path, even if a symlink later replaces %s',
    async (_what, user, volume, replaced) => {
      await writeFiles(data, { 'volumes/db/file': "the app's" })
      await writeFiles(join(dir, 'outside'), { 'volumes/db/file': "the host's" })
      if (user === '0') await chmod(join(data, 'volumes'), 0o777)
      const { command } = await runtimeOf().invocation(instanceOf({ command: 'cat /db/file', user, volumes: [volume] }))
      await rename(join(data, replaced), join(data, 'moved'))
      await symlink(join(dir, 'outside', replaced), join(data, replaced))
      expect(await run(command[0]!, ...command.slice(1))).toBe("the app's")
    },
  )

  it('leaves a file system mounted inside a volume intact', async () => {
    const disk = join(data, 'volumes/db/wal')
    await mkdir(disk, { recursive: true })
    // Use shared propagation, as systemd does, so that an unmount affects every copy of a mount.
    await run('mount', '--bind', '--make-shared', data, data)
    try {
      await run('mount', '-t', 'tmpfs', 'tmpfs', disk)
      const instance = instanceOf({ command: 'echo start >>/db/wal/log', volumes: ['db:/db'] })
      for (const _ of ['first', 'after a crash']) await outputOf(runtimeOf(), instance)
      const pins = pinsOf(dir)
      expect(pins).toHaveLength(1)
      expect((await stat(dirname(pins[0]!))).mode & 0o777).toBe(0o700)
      await runtimeOf().stopped()
      expect(existsSync(dirname(pins[0]!))).toBe(false)
      expect(await readFile(join(disk, 'log'), 'utf8')).toBe('start\nstart\n')
    } finally {
      await run('umount', '--lazy', data)
    }
  })

  it("resolves the `user` setting from the image's accounts, and rejects an unknown user", async () => {
    const runtime = runtimeOf()
    expect(await outputOf(runtime, instanceOf({ user: 'app:staff' }))).toMatch(/^uid=1234\(app\) gid=50/)
    await expect(runtime.activate(instanceOf({ user: 'www-data' }))).rejects.toThrow(/image has no user "www-data"/)
  })

  it("passes env values unchanged and does not leak the daemon's environment", async () => {
    vi.stubEnv('http_proxy', 'http://ann:pw@127.0.0.1:1')
    const env = { CONTAINERS_CONF: '/none', NOTE: 'a\nb' }
    const secrets = { DB_URL: ' "a" #$b \\n ', TLS_KEY: 'one\r\ntwo\n' }
    const command = 'printf "%s|" "$CONTAINERS_CONF" "$NOTE" "$DB_URL" "$TLS_KEY" "$http_proxy"'
    expect(await outputOf(runtimeOf(), instanceOf({ command, env, user: '0' }, secrets))).toBe(
      `/none|a\nb|${secrets.DB_URL}|${secrets.TLS_KEY}||`,
    )
  })

  it('runs hooks inside the container, and removes the container if its `podman run` process was killed', async () => {
    const runtime = runtimeOf()
    const instance = instanceOf({ command: 'echo up; sleep 100', env: { A: 'b' }, stopTimeout: '100ms' })
    const crash = async (): Promise<string> => {
      const client = await start(runtime, instance)
      await once(client.stdout!, 'data')
      client.kill('SIGKILL')
      await once(client, 'exit')
      return containers()
    }
    const first = await crash()
    const command = 'echo $(id -u) $A $FLEET_IMAGE; exit 75'
    const answer = await runHook({ ...(await runtime.shell(instance)), command, timeout: 20_000, signal })
    expect(answer).toMatchObject({ answer: 'busy', output: `1234 b ${image}\n` })
    const second = await crash()
    expect(second).toMatch(/^\w+$/)
    expect(second).not.toBe(first)
    await runtimeOf().stopped()
    expect(await containers()).toBe('')
    expect(existsSync(join(dir, 'container/env'))).toBe(false)
  })

  it("reloads an image that was pruned from podman, and unloads it without removing another node's tag", async () => {
    const [mine, other] = [runtimeOf(), runtimeOf({ node: 'n2' })]
    const names = (): Promise<string> => run('podman', 'images', '--format={{.Repository}}:{{.Tag}}')
    await mine.load(image, slot, signal)
    await run('podman', 'rmi', '--all')
    expect(await outputOf(mine, instanceOf({ user: '7' }))).toMatch(/^uid=7/)
    await other.activate(instanceOf({ user: '7' }))
    await mine.unload(image)
    expect(await names()).toMatch(/^\S+$/)
    await other.load(image, slot, signal)
    expect(await names()).toMatch(new RegExp(`^localhost/fleetd-shop-\\w+:${image}$`))
    const next = sha256(Buffer.from('v2'))
    await other.load(next, slot, signal)
    expect(await names()).toMatch(new RegExp(`^localhost/fleetd-shop-\\w+:${next}$`))
    await other.unload(image)
    expect(await names()).toContain(next)
    await rm(slot, { recursive: true })
    await other.unload(image)
    expect(await names()).toBe('')
  })
})
