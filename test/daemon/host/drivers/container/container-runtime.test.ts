import { existsSync } from 'node:fs'
import { chown, mkdir, readFile, rm, stat, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import pino from 'pino'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { createDataOwners } from '../../../../../daemon/host/drivers/data/data-owners.ts'
import type { ProgramInstance } from '../../../../../daemon/host/drivers/runtime.ts'
import { Layout, run, writeFiles } from '../../../../support/containers.ts'
import { data, dir, image, instanceOf, runtimeOf, signal, slot, useDirectories } from './runtime-support.ts'

useDirectories()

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

  it("tells how to repair podman's service, but only if podman is installed and uses it", async () => {
    await writeFile(inBin('down'), '')
    const verify = () => runtimeOf().verify(instanceOf({}))
    vi.stubEnv('CONTAINER_HOST', 'unix:///run/podman/podman.sock')
    await expect(verify()).rejects.toThrow(/podman is not installed.*; install podman or docker/)
    await writeFile(inBin('podman'), '#!/bin/sh\necho "unable to connect" >&2; exit 125', { mode: 0o755 })
    await expect(verify()).rejects.toThrow(
      /"podman info" failed: unable to connect.*journalctl -u podman.*"systemctl restart podman.socket podman.service"$/,
    )
    vi.stubEnv('CONTAINER_HOST', undefined)
    await expect(verify()).rejects.not.toThrow(/systemctl/)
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
    await commandOf(instanceOf({ volumes: ['db:/db:nocopy'] }))
    await chown(join(data, 'volumes/db'), process.geteuid!(), process.getegid!())
    await commandOf(instanceOf({ volumes: ['db:/db:nocopy'], user: '7:7' }))
    expect((await stat(join(data, 'volumes/db'))).mode & 0o777).toBe(0o770)
  })
})
