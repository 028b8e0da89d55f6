import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { type DeployFile, readDeployFile } from '../../../../cli/apps/file/file.ts'

let directory: string
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'interpolate-'))
})
afterEach(() => rmSync(directory, { recursive: true }))

function read(run: object, more: object = { interpolate: true }, environment?: string): Promise<DeployFile> {
  const file = { name: 'shop', source: '.', run: { command: './serve', secrets: ['PASSWORD'], ...run }, ...more }
  writeFileSync(join(directory, 'deploy.yaml'), stringify(file))
  return readDeployFile(directory, environment)
}

const problemsIn = (run: object, more?: object, isContainer = true): Promise<string[]> =>
  read(run, more)
    .then(file => file.assertRunnable(isContainer))
    .then(
      () => [],
      error => [error.message, ...(error.detail.more ?? [])],
    )

test.each([
  [{ env: { PATH: './bin:${PATH}' } }, ':8: run.env.PATH: ${PATH} is not replaced'],
  [{ env: { PORT: '80', URL: 'http://x:$PORT' } }, 'run.env.URL: $PORT is not replaced'],
  [{ env: { URL: 'pg://u:${PASSWORD}@db' } }, 'run.env.URL: ${PASSWORD} is not'],
  [{ env: { LEVEL: '${LOG_LEVEL:-info}' } }, 'run.env.LEVEL: ${LOG_LEVEL} is not'],
  [{ env: { DB: '$FLEET_DATA/db' } }, 'run.env.DB: $FLEET_DATA is not'],
  [{ command: ['serve', '--port=${PORT}'] }, 'run.command.1: ${PORT} is not'],
  [{ checks: [{ http: 'http://a/${BASE}' }] }, 'run.checks.0.http: ${BASE} is not'],
  [{ volumes: ['data:/srv/${NAME}'] }, 'run.volumes.0: ${NAME} is not'],
])('leaves %j unexpanded and warns when interpolate is not set', async (run, warning) => {
  const file = await read(run, {})
  expect(file.written).toEqual({ command: './serve', ...run })
  expect(file.warnings).toEqual([expect.stringContaining(warning)])
  expect(await read(run, { interpolate: false })).toMatchObject({ written: file.written, warnings: [] })
})

test.each([
  { command: './serve --port ${PORT}', hooks: { drain: 'kill $PID' }, checks: [{ exec: 'test -e $HOME' }] },
  { command: ['/bin/bash', '-ec', 'exec ./serve ${PORT}'] },
  { env: { HASH: '$2a$10$N9qo8uLO', FORMAT: '$host ${level}', DATA: '${FLEET_DATA}/db' } },
])('does not warn about shell variables, host variables or literal dollar signs (%#)', async run => {
  expect((await read(run, {})).warnings).toEqual([])
})

test.each([
  { ports: ['${PORT}:80'] },
  { ports: [{ target: '${PORT}' }] },
  { checks: [{ tcp: '127.0.0.1:${PORT}' }] },
  { checks: [{ http: 'http://127.0.0.1:${PORT}/' }] },
  { services: { web: { port: '${PORT}' } } },
])('suggests "interpolate: true" when an unexpanded variable makes %j invalid', async run => {
  expect(await problemsIn(run, {})).toEqual([expect.stringContaining('add "interpolate: true"')])
})

test('expands run.env references in the command, checks, ports, volumes and services', async () => {
  const run = {
    command: ['serve', '--port=$PORT', '${WORKERS:-4}', '$$5'],
    env: { URL: 'http://${ADDRESS}/', ADDRESS: '$FLEET_ADDRESS:${PORT}', PORT: 80, NONE: '', SOME: '${NONE:-x}' },
    checks: [{ http: '${URL}up' }, { exec: 'test $$ -gt $PORT' }],
    ports: ['${PORT}:${PORT}'],
    volumes: ['data-${PORT}:/data'],
    services: { web: { port: '${PORT}', checks: [{ tcp: '$ADDRESS' }] } },
  }
  const environments = { staging: { run: { env: { PORT: 81 } } } }
  const address = '${FLEET_ADDRESS}:81'
  expect((await read(run, { interpolate: true, environments }, 'staging')).written).toEqual({
    command: ['serve', '--port=81', '4', '$5'],
    env: { URL: `http://${address}/`, ADDRESS: address, PORT: '81', NONE: '', SOME: 'x' },
    checks: [{ http: `http://${address}/up` }, { exec: 'test $$ -gt $PORT' }],
    ports: ['81:81'],
    volumes: ['data-81:/data'],
    services: { web: { port: 81, checks: [{ tcp: address }] } },
  })
})

test('leaves secrets and inherited variables for the host to expand', async () => {
  const env = {
    USER: 'a$$b',
    URL: 'pg://$USER:$PASSWORD@db',
    COPY: '${URL}?x',
    PATH: './bin:${PATH}',
    RACK: '${FLEET_TAG_RACK:-none}',
    TEXT: '$${FLEET_ZONE}',
  }
  expect((await read({ env })).written).toEqual({
    command: './serve',
    env: { USER: 'a$b' },
    envTemplates: {
      URL: 'pg://a$$b:${PASSWORD}@db',
      COPY: 'pg://a$$b:${PASSWORD}@db?x',
      PATH: './bin:${PATH}',
      RACK: '${FLEET_TAG_RACK:-none}',
      TEXT: '$${FLEET_ZONE}',
    },
  })
})

const chain = (length: number, link: (before: string) => string): object =>
  Object.fromEntries(Array.from({ length }, (_, at) => [`V${at}`, at === length - 1 ? 'x' : link(`\${V${at + 1}}`)]))

test.each([
  [{ command: ['serve', '$PASSWORD'] }, 'run.command.1: secret PASSWORD can only be used in run.env'],
  [{ env: { URL: 'http://u:$PASSWORD@a/' }, checks: [{ http: '$URL' }] }, 'secret PASSWORD can only be used in'],
  [{ command: ['serve', '$HOME'] }, "the host's value of HOME can only be used in run.env"],
  [{ env: { PORT: 1 }, ports: ['${PORTT}:80'] }, 'run.ports.0: run.env has no variable PORTT; did you mean PORT?'],
  [{ env: { PORT: 'http' }, checks: [{ tcp: 'a:$PORT' }] }, 'run.checks.0.tcp: expected HOST:PORT'],
  [{ env: { A: '${B:?required}' } }, 'run.env.A: expected ${NAME}, ${NAME:-default} or'],
  [{ env: { A: '$FLEET_ADRESS' } }, 'did you mean ${FLEET_ADDRESS}?'],
  [{ envTemplates: { A: 'x' } }, 'unknown key run.envTemplates'],
])('rejects the invalid use of a variable in the run settings %j', async (run, problem) => {
  expect(await problemsIn(run)).toEqual([expect.stringContaining(problem)])
})

test.each([
  [{ A: '$B', B: '$A' }, 'variables refer to each other in a cycle: A, B, A'],
  [chain(30, before => before.repeat(9)), 'larger than 64 KiB'],
  [chain(100, before => before), 'variable references are nested'],
])('rejects circular, oversized or too deeply nested variables (%#)', async (env, problem) => {
  expect((await problemsIn({ env }))[0]).toContain(problem)
})

test('rejects an undefined variable in run.env unless the app is a container', async () => {
  const run = { env: { OPTIONS: '${JAVA_OPTS} -Xmx1g', LIBRARIES: 'lib:${LIBRARIES:-}' } }
  expect(await problemsIn(run, undefined, false)).toEqual([
    expect.stringContaining(':8: run.env.OPTIONS: JAVA_OPTS is not in run.env or run.secrets'),
  ])
  expect(await problemsIn(run)).toEqual([])
})

test.each([
  ['${FLEET_TAG_PORT}', true, 'or ${FLEET_PORT}; other FLEET_ variables'],
  ['${FLEET_TAG_PORT}', undefined, 'or ${FLEET_PORT}; other FLEET_ variables'],
  ['$TAGGED', true, 'or ${FLEET_PORT}; other FLEET_ variables'],
  ['${PORT}', false, 'only with "interpolate: true"'],
  ['$OTHER', undefined, 'only with "interpolate: true"'],
])(
  "explains why the variable %s cannot be used as a service's port (interpolate: %s)",
  async (port, interpolate, hint) => {
    const run = { env: { PORT: 80, TAGGED: '${FLEET_TAG_PORT}' }, services: { web: { port } } }
    expect(await problemsIn(run, { interpolate })).toEqual([expect.stringContaining(hint)])
  },
)

test.each([
  [{ stopTimeout: '${WAIT}' }, { interpolate: true }],
  [{ resources: { memory: '$MEMORY' } }, {}],
  [{}, { placement: { replicas: '${COUNT:-2}' } }],
  [{}, { environments: { staging: { group: '${GROUP}' } } }],
])('rejects a variable in a setting that does not support interpolation (%j, %j)', async (run, more) => {
  expect(await problemsIn(run, more)).toEqual([expect.stringContaining('this setting takes no variables')])
})

test('the error for a misspelt variable in a shell command suggests the right name and nothing else', async () => {
  expect(await problemsIn({ command: './serve ${FLEET_ADRESS}' })).toEqual([expect.stringMatching(/ADDRESS\}\?$/)])
})

test('leaves ${secret:NAME} for the host, and lists the secrets', async () => {
  const file = await read({
    env: { URL: 'pg://${secret:A}@db/$$' },
    command: ['serve', '${URL}', '--key=${secret:B}', '$${secret:LITERAL}'],
    checks: [{ exec: 'test $$ = ${secret:C}' }],
    files: [{ secret: 'D' }],
  })
  expect(file.written).toMatchObject({
    envTemplates: { URL: 'pg://${secret:A}@db/$$' },
    command: ['serve', 'pg://${secret:A}@db/$', '--key=${secret:B}', '${secret:LITERAL}'],
    checks: [{ exec: 'test $$ = ${secret:C}' }],
  })
  expect((file.written.secretReferences as string[]).toSorted()).toEqual(['A', 'B', 'C'])
  expect(file.usedSecrets.toSorted()).toEqual(['A', 'B', 'C', 'D', 'PASSWORD'])
})

test.each([
  [{ checks: [{ http: 'http://a/${secret:A}' }] }, 'cannot hold secret A'],
  [{ command: ['serve', '${secret:A}', '$${secret:A}'] }, 'cannot be both escaped and used'],
  [{ env: { A: '${secret:A:-x}' } }, 'or ${secret:NAME} after'],
  [{ env: { A: '${secret:FLEET_blog_SECRET_A}' } }, 'is reserved'],
  [{ env: { A: Array.from({ length: 256 }, (_, at) => `\${secret:S${at}}`).join('') } }, 'uses 257 secrets'],
])('rejects a reference to a secret (%#)', async (run, problem) => {
  expect(await problemsIn(run)).toEqual([expect.stringContaining(problem)])
})
