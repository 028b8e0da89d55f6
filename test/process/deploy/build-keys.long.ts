// Compose's build keys, from the Compose file to an image that an engine has built.
import { readFileSync } from 'node:fs'
import { PassThrough } from 'node:stream'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { buildImage } from '../../../cli/apps/deploy/build.ts'
import type { Caller } from '../../../cli/images/build/container/engine.ts'
import { type Options, read, web } from '../../cli/apps/compose/support.ts'
import { BUSYBOX, PODMAN_NEEDS, privatePodman, run } from '../../support/containers.ts'
import { DOCKER_NEEDS, startDocker } from '../../support/docker.ts'
import { lacks } from '../../support/needs.ts'

const COMPOSE = `services:
  web:
    build:
      dockerfile_inline: |
        FROM scratch
        COPY --chmod=755 busybox /busybox
        COPY --from=lib note /note
        ARG GREETING
        RUN --mount=type=secret,id=file --mount=type=secret,id=variable \\
          ["/busybox", "sh", "-c", "echo $$GREETING $$(/busybox cat /note /run/secrets/*) >/out"]
      args: [GREETING]
      labels: { team: shop }
      additional_contexts: { lib: ../lib }
      secrets: [file, { source: token, target: variable }]
      network: none
      shm_size: 8m
      no_cache: true
secrets:
  file: { file: ../secret }
  token: { environment: TOKEN }
`

/** Returns the image's id. */
async function build(compose: string, files: Options['files'], shell: NodeJS.ProcessEnv): Promise<string> {
  const { file } = (await read(compose, { files, shell })).services[0]!
  const stderr = new PassThrough()
  const terminal = { stderr, env: { ...process.env, ...shell } }
  const caller = { terminal, signal: new AbortController().signal } as unknown as Caller
  const source = await buildImage(caller, file, file.build!).catch(() => expect.fail(String(stderr.read())))
  return /[0-9a-f]{64}/.exec(source)![0]
}

test.skipIf(lacks(...DOCKER_NEEDS))('Docker builds an inline Dockerfile with its labels', async () => {
  const docker = await startDocker()
  onTestFinished(() => docker.close())
  const compose = web('build: { dockerfile_inline: "FROM scratch\\nCOPY note /", labels: [team=shop], no_cache: true }')
  const id = await build(compose, { note: 'a' }, { ...docker.env, FLEETCTL_ENGINE: 'docker' })
  expect(await docker.run('inspect', '--format={{.Config.Labels.team}}', id)).toBe('shop')
})

describe.skipIf(lacks(...PODMAN_NEEDS))('a build with podman', () => {
  let cleanUp: () => Promise<void>
  beforeAll(async () => {
    cleanUp = await privatePodman({ hasNetwork: false })
  })
  afterAll(() => cleanUp?.())

  test('gets its inline Dockerfile, arguments, contexts, secrets and labels', async () => {
    const files = { busybox: readFileSync(BUSYBOX), '../lib/note': 'b', '../secret': 'c', '.env': 'GREETING=a' }
    const id = await build(COMPOSE, files, { TOKEN: 'd', FLEETCTL_ENGINE: 'podman' })
    expect(await run('podman', 'run', '--rm', id, '/busybox', 'cat', '/out')).toMatch(/^a bcd\s*$/)
    expect(await run('podman', 'inspect', '--format={{.Config.Labels.team}}', id)).toMatch(/^shop\s*$/)
  })
})
