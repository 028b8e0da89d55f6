import { execFile } from 'node:child_process'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import pino from 'pino'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { environmentWith } from '../../../../../daemon/base/environment.ts'
import { createOwnUsers } from '../../../../../daemon/host/drivers/process/own-users.ts'
import type { ProgramInstance } from '../../../../../daemon/host/drivers/runtime.ts'
import { createRuntimes, type Runtimes } from '../../../../../daemon/host/drivers/runtimes.ts'
import { releaseWorkload, type Workload } from '../../../../../daemon/host/drivers/workload.ts'
import { type NodeId, sha256 } from '../../../../../protocol/index.ts'
import { busyboxImage, PODMAN_NEEDS, privatePodman, writeFiles } from '../../../../support/containers.ts'
import { lacks } from '../../../../support/needs.ts'

const PASSWORD = 'pa$${PATH}ss'
const image = sha256(Buffer.from('v1'))

let dir: string
let runtimes: Runtimes
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'fleetd-templates-'))
  const host = {
    variables: async () => ({ FLEET_ZONE: 'z1' }),
    dataDirectory: () => join(dir, 'data'),
    manifestOf: () => undefined,
    releaseUsers: undefined,
    ownUsers: createOwnUsers(dir),
    secrets: { resolve: async () => ({ PASSWORD }), redact: (text: string) => text },
  }
  const log = pino({ level: 'silent' })
  runtimes = createRuntimes({ node: 'n1' as NodeId, layer: 'shop', directory: dir, host, log })
})
afterEach(async () => {
  vi.unstubAllEnvs()
  await rm(dir, { recursive: true, force: true })
})

const workloadOf = (kind: 'tree' | 'oci', run: object): Workload =>
  releaseWorkload(kind, { layer: 'shop', run: { command: ['env'], ...run }, secrets: { PASSWORD: image }, select: {} })

const instanceOf = (workload: Workload): Promise<ProgramInstance> =>
  runtimes.instance(workload, { image, slot: join(dir, 'slots/a'), variables: {}, given: {} }, AbortSignal.any([]))

test('expands secrets, inherited values and defaults without modifying run.env', async () => {
  vi.stubEnv('PATH', '/usr/bin')
  const envTemplates = {
    PATH: './bin:${PATH}',
    URL: 'pg://a$$b:${PASSWORD}@${FLEET_ZONE}',
    CACHE: '${HOME}/${FLEET_TAG_RACK:-none}',
  }
  const { env, run } = await instanceOf(workloadOf('tree', { env: { OLD: '${PATH} $$' }, envTemplates }))
  expect(env).toMatchObject({
    OLD: '${PATH} $$',
    PATH: './bin:/usr/bin',
    URL: `pg://a$b:${PASSWORD}@z1`,
    CACHE: join(dir, 'data/none'),
  })
  expect(JSON.stringify(run)).not.toContain(PASSWORD)
})

test.each(['DAEMON_TOKEN', 'TZ', 'constructor'])(
  'rejects a template that references the unavailable variable %s',
  async name => {
    vi.stubEnv('DAEMON_TOKEN', 'private')
    vi.stubEnv('TZ', undefined)
    const workload = workloadOf('tree', { envTemplates: { COPY: `\${${name}}` } })
    await expect(runtimes.verify(workload)).rejects.toThrow(`its value uses \${${name}}, which is not set on this host`)
    await expect(instanceOf(workload)).rejects.toThrow('cannot set the variable COPY')
  },
)

test('rejects a malformed template and an invalid environment value', async () => {
  expect(() => workloadOf('tree', { envTemplates: { A: '${' } })).toThrow('cannot apply')
  const workload = workloadOf('tree', { envTemplates: { A: '$PASSWORD'.repeat(20_000) } })
  await expect(instanceOf(workload)).rejects.toThrow('longer than 128 KiB')
})

test.skipIf(lacks(...PODMAN_NEEDS))(
  "a container inherits its image's variables, and expanded secrets stay out of its argv",
  async () => {
    onTestFinished(await privatePodman({ hasNetwork: false }))
    await writeFiles(join(dir, 'slots/a'), await busyboxImage({}, { Env: ['PATH=/bin', 'OPTIONS=-Da=b'] }))
    const envTemplates = { PATH: '/app:${PATH}', OPTIONS: '${OPTIONS} -v', APP_KEY: 'first line\n${PASSWORD}' }
    const workload = workloadOf('oci', { envTemplates: { ...envTemplates, URL: 'pg://${PASSWORD}@db' } })
    const runtime = runtimes.of(workload)!
    const { command, env } = await runtime.invocation(await instanceOf(workload))
    expect(command.join(' ')).not.toContain(PASSWORD)
    const { stdout } = await promisify(execFile)(command[0]!, command.slice(1), { env: environmentWith(env) })
    await runtime.stopped()
    for (const line of ['PATH=/app:/bin', 'OPTIONS=-Da=b -v', `URL=pg://${PASSWORD}@db`, `line\n${PASSWORD}`])
      expect(stdout).toContain(`${line}\n`)
    await expect(instanceOf(workloadOf('oci', { envTemplates: { A: '${LANG}' } }))).rejects.toThrow(
      'not set on this host',
    )
  },
  60_000,
)
