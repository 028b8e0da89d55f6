import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { HOST_ARCHITECTURE, PODMAN_NEEDS, privatePodman, run, writeFiles } from '../../support/containers.ts'
import { type Daemon, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { DOCKER_NEEDS, type Docker, startDocker } from '../../support/docker.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, PATIENT, webFleet } from './fleet.ts'

const DOCKERFILE = `FROM scratch AS base
COPY busybox /bin/
ARG GREETING
ENV GREETING=$GREETING
CMD ["/bin/busybox", "sh", "-c", "echo $GREETING > $FLEET_DATA/greeting; trap exit TERM; busybox sleep 600 & wait"]
FROM base AS broken
COPY missing /
`

const FOR_TWO_PLATFORMS = `ARG TARGETARCH
FROM scratch AS s390x
COPY Multi /
FROM scratch AS ${HOST_ARCHITECTURE}
COPY busybox /bin/
CMD ["/bin/busybox", "sleep", "600"]
FROM $TARGETARCH
`

describe.skipIf(lacks(...PODMAN_NEEDS, ...DOCKER_NEEDS))('images from the local container engine', () => {
  let box: Sandbox
  let host: Daemon
  let docker: Docker
  let closePodman: () => Promise<void>

  beforeAll(async () => {
    closePodman = await privatePodman({ hasNetwork: false })
    box = await sandbox()
    ;[docker, [host]] = await Promise.all([startDocker(), webFleet(box, 1)])
    await writeFiles(join(box.dir, 'app'), { Containerfile: DOCKERFILE })
    await run('cp', '/usr/bin/busybox', join(box.dir, 'app'))
  })
  afterAll(async () => {
    // Stop the daemon first, or it would restart its containers.
    host.kill('SIGKILL')
    await host.exited()
    await Promise.all([closePodman(), docker.close()])
    await box.close()
  })

  async function deploy(file: object, env: NodeJS.ProcessEnv = {}, ...flags: string[]) {
    await writeFiles(box.dir, { 'deploy.yaml': stringify({ rollout: PATIENT, ...file }) })
    const target = ['--api', `unix:${host.socket}`, '--key', box.operatorKey, '--format', 'json']
    return fleetctl([...target, 'deploy', box.dir, ...flags], { ...docker.env, ...env })
  }

  /** Parses the first line of stdout as the JSON deploy summary. Fails if build output has leaked into stdout. */
  function summaryOf(result: Awaited<ReturnType<typeof deploy>>): { changed: boolean; image: { digest: string } } {
    expectExit(result, 0)
    return JSON.parse(result.stdout.split('\n')[0]!)
  }

  const ENGINES = [
    { engine: 'podman', prefix: 'containers-storage:', call: (...args: string[]) => run('podman', ...args) },
    { engine: 'docker', prefix: 'docker-daemon:', call: (...args: string[]) => docker.run(...args) },
  ]

  test.each(ENGINES)(
    'deploy builds with $engine, and reports no change if the same image is rebuilt or given by tag',
    async ({ engine, prefix, call }) => {
      const name = `${engine}-app`
      const build = { context: 'app', target: 'base', args: { GREETING: `from ${engine}` } }
      const first = await deploy({ name, build }, { FLEETCTL_ENGINE: engine })
      expect(summaryOf(first).changed).toBe(true)
      expect(first.stderr).toContain('COPY busybox /bin/')
      await expect.poll(() => readFileSync(join(host.dir, 'data', name, 'greeting'), 'utf8')).toBe(`from ${engine}\n`)
      expect(summaryOf(await deploy({ name, build }, { FLEETCTL_ENGINE: engine })).changed).toBe(false)

      await call('tag', await call('images', '--quiet', `localhost/fleetctl-${name}`), `${name}:v1`)
      for (const source of [`${name}:v1`, `${prefix}${name}:v1`])
        expect(summaryOf(await deploy({ name, source })).changed).toBe(false)
    },
  )

  test('rejects an image name that is ambiguous between the engines or unknown to both', async () => {
    await run('podman', 'tag', 'podman-app:v1', 'both:v1')
    await docker.run('tag', 'docker-app:v1', 'both:v1')
    const both = await deploy({ name: 'a', source: 'both:v1' })
    expectExit(both, 2)
    expect(both.stdout + both.stderr).toContain('write containers-storage:both:v1 or docker-daemon:both:v1')

    const none = await deploy({ name: 'a', source: 'none:v1' }, { DOCKER_HOST: `unix://${box.dir}/stopped.sock` })
    expectExit(none, 2)
    expect(none.stdout + none.stderr).toMatch(/podman does not have the image; .*docker info.*docker:\/\/none:v1/)
  })

  test('prefers a directory to an image of the same name', async () => {
    await writeFiles(box.dir, { 'podman-app:v1/a': '' })
    const result = await deploy({ name: 'a', source: 'podman-app:v1' })
    expect(result.stdout + result.stderr).toContain(
      'run.command: this setting is required unless the source is a container image',
    )
  })

  test('builds an image for each platform', async () => {
    const platform = [`linux/${HOST_ARCHITECTURE}`, 'linux/s390x']
    await writeFiles(box.dir, { 'app/Multi': FOR_TWO_PLATFORMS })
    const { image } = summaryOf(await deploy({ name: 'two', build: { context: 'app', dockerfile: 'Multi', platform } }))
    const { manifest } = await host.json<{ manifest: { blobs: unknown[] } }>('image', 'inspect', image.digest)
    // Expect one index, plus a manifest, a configuration and a layer for each platform.
    expect(manifest.blobs).toHaveLength(7)
  })

  test("deploys nothing if the build fails, and shows the engine's error", async () => {
    const result = await deploy({ name: 'broken', build: { context: 'app' } })
    expectExit(result, 2)
    expect(result.stderr).toMatch(/missing.*no such file/)
    expect((await host.ctl('status')).stdout).not.toContain('broken')
  })
})
