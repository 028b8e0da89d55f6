import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { groupFor } from '../../../../cli/apps/deploy/destination.ts'
import { type DeployFile, readDeployFile, readDestinations } from '../../../../cli/apps/file/file.ts'
import type { Context } from '../../../../cli/context.ts'
import { runFleetctl } from '../../../support/fleetctl.ts'

let directory: string
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'environments-'))
})
afterEach(() => rmSync(directory, { recursive: true }))

const BASE = `name: shop
group: prod
source: .
run:
  command: [./serve, --quiet]
  env: { PORT: 8080, LEVEL: warn }
  secrets: [TOKEN, KEY]
placement: { replicas: 3, tags: { disk: ssd } }
`
/** Returns the base deploy file plus a staging environment that contains `lines`, starting at line 12. */
const withStaging = (...lines: string[]): string =>
  `${BASE}environments:\n  staging:\n    group: staging\n${lines.map(line => `    ${line}\n`).join('')}`

function read(content: string, environment?: string): Promise<DeployFile> {
  writeFileSync(join(directory, 'deploy.yaml'), content)
  return readDeployFile(directory, environment)
}

const problemsIn = (content: string, environment?: string): Promise<string[]> =>
  read(content, environment)
    .then(file => file.assertRunnable(false))
    .then(
      () => [],
      error => [error.message, ...(error.detail.more ?? [])].map(line => line.replace(`${directory}/`, '')),
    )

test("merges an environment's maps into the base settings, but replaces lists and scalars", async () => {
  const content = withStaging(
    'placement: { replicas: 1 }',
    'run: { command: [./debug], env: [LEVEL=debug, V=1.10], secrets: KEY }',
  )
  const file = await read(content, 'staging')
  expect(file).toMatchObject({ group: 'staging', run: { secrets: ['KEY'] }, warnings: [] })
  expect(file.placement).toEqual({ replicas: 1, tags: { disk: 'ssd' } })
  expect(file.written).toEqual({ command: ['./debug'], env: { PORT: '8080', LEVEL: 'debug', V: '1.10' } })
})

test('a null override removes a key at any depth, but a quoted "null" stays a string', async () => {
  const file = await read(withStaging('placement: ~', 'run: { env: { LEVEL: null, PORT: "null" } }'), 'staging')
  expect(file.placement).toBeUndefined()
  expect(file.run.env).toEqual({ PORT: 'null' })
})

test('adding environments does not change the base release', async () => {
  const { written, group } = await read(BASE)
  expect(await read(withStaging('run: { env: { LEVEL: debug } }'))).toMatchObject({ written, group })
  expect(await read(`${BASE}environments:\n`)).toMatchObject({ written, group })
  expect(await read(`${BASE}environments:\n  production:\n`, 'production')).toMatchObject({ written, group })
})

test.each([
  ['run: { comand: x }', ':12: unknown key environments.staging.run.comand; did you mean command?'],
  ['placement: { replicas: 0 }', ':12: environments.staging.placement.replicas: expected at least 1'],
  ['run: { checks: [{ tcp: nowhere }] }', ':12: environments.staging.run.checks.0.tcp: expected HOST:PORT'],
  ['run: { services: { web: { weight: 1 } } }', ':12: environments.staging.run.services.web.port: it is required'],
  ['source: null', ':12: environments.staging.source: it is required'],
  [
    'run: { command: null }',
    ':12: environments.staging.run.command: this setting is required unless the source is a container image',
  ],
  ['run: { env: { LEVL: null } }', 'the file has no run.env.LEVL to remove; did you mean LEVEL?'],
  ['placement:', ':12: environments.staging.placement: it is empty; give it a value, write null to remove'],
  ['environments: { inner: {} }', ':12: environments.staging.environments: environments cannot be nested'],
  [
    'run: { env: { KEY: x } }',
    ':7: run.secrets.1: KEY is in both run.secrets and run.env; remove it from one of them (in environment staging)',
  ],
  [`run: { env: { BIG: ${'x'.repeat(70_000)} } }`, ':12: run is larger than 64 KiB'],
])('reports the line of an error in an unselected environment (%#)', async (line, problem) => {
  for (const environment of ['staging', undefined])
    expect((await problemsIn(withStaging(line), environment))[0]).toContain(problem)
})

test('reports an error in the base settings once, even if the environment overrides the key', async () => {
  const broken = (content: string): string => content.replace('replicas: 3', 'replicas: many')
  for (const content of [withStaging(), withStaging('placement: { replicas: 1 }')])
    expect(await problemsIn(broken(content), 'staging')).toEqual([
      expect.stringMatching(/^deploy.yaml:8: placement.replicas: [^(]*$/),
    ])
})

test('accepts a required key that is set only in the selected environment', async () => {
  const content = withStaging('source: ./debug').replace('source: .\n', '')
  expect((await read(content, 'staging')).source).toBe('./debug')
  expect(await problemsIn(content)).toEqual(['deploy.yaml:1: source: it is required'])
})

test.each([
  [withStaging(), 'deploy.yaml has no environment stagin; choose one of: staging'],
  [BASE, 'deploy.yaml has no environment stagin; add it under "environments"'],
  [`${BASE}environments: [stagin]\n`, 'deploy.yaml:9: environments: '],
  [
    `${BASE}environments:\n  stagin: yes\n`,
    'deploy.yaml:10: environments.stagin: expected a mapping of settings to override',
  ],
])('rejects an environment that is missing or is not a mapping (%#)', async (content, problem) => {
  expect(await problemsIn(content, 'stagin')).toEqual([expect.stringContaining(problem)])
})

test('reports an overridden key at the line where the environment overrides it', async () => {
  const file = await read(withStaging('run:', '  secrets: [KEY]', '  stopTimeout: 10.4ms'), 'staging')
  expect(file.warnings).toEqual([expect.stringContaining(':14: 10.4ms is rounded')])
  expect([file.placeOf('run', 'secrets'), file.placeOf('run', 'env')]).toEqual([`${file.path}:13`, `${file.path}:6`])
})

test("reads an environment's group despite unrelated errors, but rejects a misspelt group key", async () => {
  writeFileSync(join(directory, 'deploy.yaml'), withStaging('run: { comand: x }'))
  expect((await readDestinations(directory, 'staging')).chosen.group).toBe('staging')
  writeFileSync(join(directory, 'deploy.yaml'), withStaging().replace('group: staging', 'grup: staging'))
  await expect(readDestinations(directory, 'staging')).rejects.toThrow('did you mean group?')
})

test("shell completion for --env lists the deploy file's environments", async () => {
  await read(withStaging())
  const { stdout } = await runFleetctl(['__complete', 'deploy', directory, '--env', 's'], {
    env: { HOME: directory, FLEETD_DATA_DIR: directory },
  })
  expect(stdout).toBe('staging\tgroup staging\n')
})

/** Resolves a deploy's target group in a fleet of three groups, with the app running in staging. */
async function destination(content: string, environment?: string, flag?: string) {
  const members = ['prod', 'staging', 'review'].map(group => ({ group, status: 'alive', features: [] }))
  const answer = { members, apps: [{ group: 'staging' }], unknown: [] }
  const warnings: string[] = []
  const context = {
    client: { call: async () => answer },
    terminal: { stderr: { write: (text: string) => warnings.push(text) } },
  } as unknown as Context
  return { group: await groupFor(context, await read(content, environment), flag), warnings }
}

test("deploys to the environment's group, or to a --group that no environment uses", async () => {
  expect(await destination(withStaging())).toEqual({ group: 'prod', warnings: [] })
  expect(await destination(withStaging(), 'staging')).toEqual({ group: 'staging', warnings: [] })
  expect(await destination(withStaging(), 'staging', 'review')).toEqual({ group: 'review', warnings: [] })
})

test('refuses to deploy to a group that belongs to another environment', async () => {
  await expect(destination(withStaging(), undefined, 'staging')).rejects.toThrow(
    'deploy to that group with --env staging',
  )
  await expect(destination(withStaging(), 'staging', 'prod')).rejects.toThrow('deploy to that group without --env')
  const withoutGroup = withStaging().replace('group: prod\n', '')
  await expect(destination(withoutGroup)).rejects.toThrow('deploy to that group with --env staging')
  await expect(destination(`${withoutGroup}  demo: {}\n`, 'demo')).rejects.toThrow(
    'environment demo does not set a group',
  )
})

test('warns about an environment that overrides settings but sets no group', async () => {
  const { warnings } = await destination(`${BASE}environments:\n  demo: { placement: null }\n`, 'demo')
  expect(warnings).toEqual([expect.stringContaining(':10: environment demo does not set a group, so it replaces')])
})
