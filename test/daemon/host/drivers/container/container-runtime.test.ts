import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { chmod, chown, mkdir, mkdtemp, readFile, rename, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { text } from 'node:stream/consumers'
import pino from 'pino'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { environmentWith } from '../../../../../daemon/base/environment.ts'
import { createContainerRuntime } from '../../../../../daemon/host/drivers/container/container-runtime.ts'
import { createDataOwners } from '../../../../../daemon/host/drivers/data/data-owners.ts'
import { runHook } from '../../../../../daemon/host/drivers/hooks.ts'
import { createOwnUsers } from '../../../../../daemon/host/drivers/process/own-users.ts'
import type { ProgramInstance, Runtime } from '../../../../../daemon/host/drivers/runtime.ts'
import { type NodeId, settings, sha256 } from '../../../../../protocol/index.ts'
import { busyboxImage, Layout, PODMAN_NEEDS, privatePodman, run, writeFiles } from '../../../../support/containers.ts'
import { lacks, MOUNTS } from '../../../../support/needs.ts'
import { pinsOf, unpinAll } from '../../../../support/pins.ts'

const signal = new AbortController().signal
const image = sha256(Buffer.from('v1'))
let dir: string
let data: string
let slot: string

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'fleetd-container-'))
  data = join(dir, 'data')
  slot = join(dir, 'slots/a')
})

afterEach(async () => {
  vi.unstubAllEnvs()
  vi.restoreAllMocks()
  await unpinAll(dir)
  await rm(dir, { recursive: true, force: true })
})

function runtimeOf({
  node = 'n1',
  releaseUsers = undefined as string[] | undefined,
  dataOwners = undefined as unknown,
} = {}) {
  const host = {
    variables: async () => ({}),
    dataDirectory: () => data,
    manifestOf: () => undefined,
    releaseUsers,
    dataOwners,
    ownUsers: createOwnUsers(dir),
    secrets: { resolve: async () => ({}), redact: (output: string) => output },
  }
  const log = pino({ level: 'silent' })
  return createContainerRuntime({ node: node as NodeId, layer: 'shop', directory: dir, host, log })
}

function instanceOf(written: object, secrets: Record<string, string> = {}): ProgramInstance {
  const run = settings.runSchema.parse(written)
  return { image, slot, run, fromRelease: true, env: { FLEET_DATA: data, ...run.env, ...secrets } }
}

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

/** A fake docker CLI that follows the documented behaviour and needs no engine. */
const FAKE_DOCKER = `#!/bin/sh
PATH=/usr/bin:/bin; cd "$(dirname "$0")"; echo "$*" >> calls
case $1 in
  info) [ -e down ] && { echo 'Cannot connect to the Docker daemon' >&2; exit 1; }; cat info.json ;;
  image) [ -e loaded.tar ] ;;
  load) cat > loaded.tar ;;
  rmi) rm loaded.tar ;;
  ps) [ ! -e running ] || echo 0123abcd ;;
  rm) rm running ;;
esac`

describe('container runtime with a fake docker', () => {
  const inBin = (name: string): string => join(dir, 'bin', name)
  const commandOf = async (instance: ProgramInstance, runtime = runtimeOf()) =>
    (await runtime.invocation(instance)).command
  const INFO = { ServerVersion: '20.10.24', MemoryLimit: true, CpuCfsQuota: true, NCPU: 4 }
  const describeEngine = (info: object) => writeFile(inBin('info.json'), JSON.stringify({ ...INFO, ...info }))

  beforeEach(async () => {
    const layout = new Layout()
    const images = [await layout.image([{ a: '1' }], {}, 'linux/mips'), await layout.image([{ b: '2' }])]
    await writeFiles(slot, layout.files(layout.index(images)))
    await mkdir(join(dir, 'bin'))
    await writeFile(inBin('docker'), FAKE_DOCKER, { mode: 0o755 })
    await describeEngine({})
    vi.stubEnv('PATH', join(dir, 'bin'))
  })

  it('rejects an outdated engine and reports the minimum version', async () => {
    await describeEngine({ ServerVersion: '19.03.15' })
    const podman = (Version: string): Promise<void> => {
      const info = JSON.stringify({ version: { Version }, host: {} })
      return writeFile(inBin('podman'), `#!/bin/sh\necho '${info}'`, { mode: 0o755 })
    }
    await podman('2.2.1')
    await expect(runtimeOf().verify(instanceOf({}))).rejects.toThrow(
      /podman 2.2.1 is too old; docker 19.03.15 is too old.*at least podman 3.0 or Docker 20.10/,
    )
    for (const version of ['3.0.1', '10.0.0-dev']) {
      await podman(version)
      await runtimeOf().verify(instanceOf({}))
    }
  })

  it('treats Docker as down when `docker info` succeeds but reports no server version', async () => {
    await describeEngine({ ServerVersion: '' })
    await expect(runtimeOf().verify(instanceOf({}))).rejects.toThrow(/the docker daemon does not answer/)
  })

  it('reports a memory limit that the engine cannot enforce, and still applies the CPU limit', async () => {
    await describeEngine({ MemoryLimit: false })
    const instance = instanceOf({ resources: { memory: '64M', cpus: 16 } })
    expect(await runtimeOf().limitProblem(instance.run)).toBe(
      'docker has no memory cgroup controller; enable the controller in the kernel',
    )
    expect((await commandOf(instance)).filter(flag => /^--(memory|cpus)/.test(flag))).toEqual(['--cpus=4'])
    expect(await runtimeOf().limitProblem(instanceOf({ resources: { cpus: 1 } }).run)).toBeUndefined()
  })

  it('detects that Docker restarted with userns-remap, and rejects a uid outside the mapped ranges', async () => {
    const runtime = runtimeOf()
    await commandOf(instanceOf({ user: '7:8' }), runtime)
    await describeEngine({ SecurityOptions: ['name=userns'], DockerRootDir: '/var/lib/docker/700000.800000' })
    await expect(commandOf(instanceOf({ user: '70000:8' }), runtime)).rejects.toThrow(
      /no host ids mapped for container user 70000:8/,
    )
  })

  it('explains why no container engine is usable', async () => {
    await writeFile(inBin('down'), '')
    await expect(runtimeOf().verify(instanceOf({}))).rejects.toThrow(
      /no working container engine \(podman is not installed; .*Cannot connect.*\); install podman or docker/,
    )
    await runtimeOf().stopped()
  })

  it("loads and tags the image variant for the host's platform, and rejects an image that has none", async () => {
    await runtimeOf().load(image, slot, signal)
    const member = (name: string): Promise<string> => run('/bin/tar', '-xOf', inBin('loaded.tar'), name)
    const [saved] = JSON.parse(await member('manifest.json'))
    expect(saved.RepoTags).toEqual([expect.stringMatching(`^localhost/fleetd-shop-\\w{12}:${image}$`)])
    expect(await member(saved.Config)).not.toContain('mips')
    await runtimeOf().unload(image)
    expect(existsSync(inBin('loaded.tar'))).toBe(false)
    const layout = new Layout()
    await writeFiles(slot, layout.files(await layout.image([], {}, 'linux/mips')))
    await expect(runtimeOf().load(image, slot, signal)).rejects.toThrow(/is for linux\/mips, but this host is linux\//)
    await writeFiles(slot, layout.files(await layout.image([], { Env: ['AWS_*'] })))
    await expect(runtimeOf().load(image, slot, signal)).rejects.toThrow(/expected NAME=VALUE/)
  })

  it("stops a stale container before `docker run`, and passes the app's command after the image name", async () => {
    await writeFile(inBin('running'), '')
    const command = await commandOf(instanceOf({ command: ['--privileged'], ports: [80, '::1:81:80/UDP'] }))
    expect(await readFile(inBin('calls'), 'utf8')).toMatch(/^stop -t 10 (\S+)\nrm --force --volumes \1$/m)
    expect(command.slice(0, 2)).toEqual(['docker', 'run'])
    expect(command).toEqual(expect.arrayContaining(['--pull=never', '--publish=80', '--publish=[::1]:81:80/udp']))
    expect(command).not.toContain('--http-proxy=false')
    expect(command.slice(-2)).toEqual([expect.stringMatching(/^localhost\//), '--privileged'])
  })

  it("keeps app variables out of the docker client's environment, and secrets out of its argv", async () => {
    const env = { LD_PRELOAD: 'a\nb', DOCKER_HOST: 'x', PATH: '/opt' }
    const invocation = await runtimeOf().invocation(instanceOf({ env }, { DB: 's3cret', TLS_KEY: 's3cret\n' }))
    expect(invocation.env).toEqual({ TLS_KEY: 's3cret\n' })
    expect(invocation.isolated).toBeUndefined()
    expect(invocation.command.join(' ')).not.toContain('s3cret')
    expect((await stat(join(dir, 'container/env'))).mode & 0o777).toBe(0o600)
    for (const name of ['LD_PRELOAD', 'DOCKER_CERT', 'PATH'])
      await expect(runtimeOf().activate(instanceOf({}, { [name]: 'a\nb' }))).rejects.toThrow(
        /a multi-line or very long secret/,
      )
    await expect(runtimeOf().verify(instanceOf({ env: { 'A*': 'b' } }))).rejects.toThrow(/variable "A\*"/)
  })

  it('a release may mount host paths only if releaseUsers includes root', async () => {
    await mkdir(`${data}-other`)
    const instance = instanceOf({ volumes: [`${data}-other:/host:ro`] })
    await expect(runtimeOf().verify(instance)).rejects.toThrow(/add root to releaseUsers/)
    await expect(commandOf(instance, runtimeOf({ releaseUsers: ['app'] }))).rejects.toThrow(/add root to releaseUsers/)
    expect(await commandOf(instance, runtimeOf({ releaseUsers: ['root'] }))).toContain(
      `--volume=${data}-other:/host:ro`,
    )
    await runtimeOf().verify({ ...instance, fromRelease: false })
    const missing = { ...instanceOf({ volumes: [`${dir}/none:/host`] }), fromRelease: false }
    await expect(runtimeOf().verify(missing)).rejects.toThrow(/cannot mount .*none: the path does not exist/)
  })

  it.each(['invocation', 'adopt'] as const)(
    "refuses a host path with another group's data, known from %s",
    async how => {
      const log = pino({ level: 'silent' })
      const dataOwners = createDataOwners({ dataDir: join(dir, 'state'), node: 'n1', fleet: () => 'fleet', log })
      const runtime = runtimeOf({ releaseUsers: ['root'], dataOwners })
      const path = join(dir, 'srv')
      const instance = instanceOf({ volumes: [`${path}:/db`] })
      await writeFiles(path, { rows: 'staging' })
      await dataOwners.enter('staging')
      await runtime[how](instance)

      await dataOwners.enter('prod')
      const refusal = `${path} has data of group staging; move its files away`
      await expect(runtime.verify(instance)).rejects.toThrow(refusal)
      await expect(runtime.invocation(instance)).rejects.toThrow(refusal)
      await expect(runtime.oneOff('1', join(dir, 'task')).invocation(instance, {})).rejects.toThrow(refusal)
      await runtime.verify(instanceOf({ volumes: [`${path}:/db:ro`] }))
      await runtime.verify({ ...instance, fromRelease: false })

      await rm(join(path, 'rows'))
      await runtime.invocation(instance)
      await writeFiles(path, { rows: 'prod' })
      await runtime.verify(instance)
      await dataOwners.enter('staging')
      await expect(runtime.verify(instance)).rejects.toThrow('has data of group prod')
    },
  )

  it('rejects a volume that escapes FLEET_DATA through a symlink or a variable', async () => {
    await mkdir(data)
    for (const name of ['link', 'volumes']) await symlink(dir, join(data, name))
    for (const volume of ['./link:/x', './link/new:/x', `${data}/link:/x`, 'db:/x'])
      await expect(commandOf(instanceOf({ volumes: [volume] }))).rejects.toThrow(/symbolic link/)
    expect(existsSync(join(dir, 'new'))).toBe(false)
    const instance = instanceOf({})
    for (const expanded of [{ volumes: [`${data}/../..:/x`] }, { volumes: ['./a:/x:U'] }, { ports: ['80 --rm'] }])
      await expect(commandOf({ ...instance, run: { ...instance.run, ...expanded } })).rejects.toThrow(/on this host/)
  })

  it("shares FLEET_DATA with the container's user through a group when the daemon is not root", async () => {
    vi.spyOn(process, 'geteuid').mockReturnValue(1000)
    expect(await commandOf(instanceOf({ user: '7' }))).toContain(`--group-add=${process.getegid!()}`)
    expect((await stat(data)).mode & 0o7777).toBe(0o2770)
  })

  it('a non-root daemon keeps a volume writable when the container user changes from root to non-root', async () => {
    vi.spyOn(process, 'geteuid').mockReturnValue(process.geteuid!() || 1000)
    await commandOf(instanceOf({ volumes: ['db:/db'] }))
    await chown(join(data, 'volumes/db'), process.geteuid!(), process.getegid!())
    await commandOf(instanceOf({ volumes: ['db:/db'], user: '7:7' }))
    expect((await stat(join(data, 'volumes/db'))).mode & 0o777).toBe(0o770)
  })
})
