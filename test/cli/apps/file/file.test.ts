import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'
import { placementOf } from '../../../../cli/apps/operate/placement.ts'
import { runFleetctl } from '../../../support/fleetctl.ts'

let directory: string
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'My Shop-'))
})
afterEach(() => rmSync(directory, { recursive: true }))

function read(content: string | Buffer) {
  writeFileSync(join(directory, 'deploy.yaml'), content)
  return readDeployFile(directory)
}

/** Returns every error reported for a deploy file, with the temporary directory stripped from paths. */
const problemsIn = (content: string | Buffer): Promise<string[]> =>
  read(content)
    .then(file => file.assertRunnable(false))
    .then(
      () => [],
      error => [error.message, ...(error.detail.more ?? [])].map(line => line.replace(`${directory}/`, '')),
    )

const CLEAN = 'name: shop\nsource: .\nrun:\n  command: |\n    echo café\n    ./serve\n  env: { PORT: 8080 }\n'

test.each([
  ['CRLF', CLEAN.replaceAll('\n', '\r\n')],
  ['a byte order mark', `\ufeff${CLEAN}`],
  ['UTF-16', Buffer.from(`\ufeff${CLEAN}`, 'utf16le')],
  ['env as a list', CLEAN.replace('{ PORT: 8080 }', '[PORT=8080]')],
  ['empty keys', `${CLEAN}  checks:\nrollout:\n`],
])('parses a deploy file with %s to the same settings as a plainly formatted file', async (_, content) => {
  expect((await read(content)).written).toEqual({ command: 'echo café\n./serve\n', env: { PORT: '8080' } })
})

test('keeps numbers and booleans in string fields exactly as written, such as 1.10 or 007', async () => {
  const file = await read(
    'name: 2048\nsource: .\nrun:\n  user: 1000\n  command: [sleep, 1.50]\n  env: { V: 1.10, ID: 007, ON: true, NONE: }\n',
  )
  expect(file).toMatchObject({
    name: '2048',
    run: { user: '1000', command: ['sleep', '1.50'], env: { V: '1.10', ID: '007', ON: 'true', NONE: '' } },
  })
})

test('accepts a quoted decimal in a numeric field', async () => {
  expect((await read(`${CLEAN}  resources: { cpus: "1.5" }\n`)).written.resources).toEqual({ cpus: 1.5 })
})

const withEnv = (...lines: string[]): string =>
  `name: shop\nsource: .\nrun:\n  command: x\n  env:\n${lines.map(line => `    ${line}\n`).join('')}`

test('preserves env keys that look like numbers, booleans or null', async () => {
  const keys = ['010', '1.1', '1.10', '0x1F', 'TRUE', 'NULL']
  const file = await read(withEnv(...keys.map(key => `${key}: x`)))
  expect(Object.keys(file.run.env)).toEqual(keys)
  expect(file.warnings).toEqual([])
})

test.each([
  [withEnv('A: !secret x'), ':6: !secret is a YAML tag'],
  [withEnv('A: &x y'), ':6: &x is a YAML anchor'],
  [withEnv('COLOR: #fff'), ':6: the value is empty, because # starts a comment'],
  [withEnv('- A=1', '- A=2'), ':6: A is given more than once'],
  [withEnv('1: a', '"1": b'), ':7: 1 is given more than once'],
  [`${withEnv('A: 1')}  stopTimeout: 10.4ms\n`, ':7: 10.4ms is rounded to 10ms'],
])('warns when parsing changes or drops a value in the deploy file %j', async (content, warning) => {
  expect((await read(content)).warnings).toEqual([expect.stringContaining(warning)])
})

test('does not warn about ordinary YAML anchors, tags, comments and merge keys', async () => {
  const env = withEnv('A: &a !!str 1 # one', 'B: *a', 'C: # empty', 'D: "!#&"', '<<: { E: 1 }', '<<: { F: 1 }')
  const content = `${env}  stopTimeout: 1.1s\n  hooks: { drain: env A=1 A=2 true }\nrollout: { select: [a=1, b=2] }\n`
  expect((await read(content)).warnings).toEqual([])
})

test('does not mistake the words of a command for repeated variables', async () => {
  expect((await read(`${withEnv('A: 1')}preDeploy: [make, migrate, A=1, A=2]\n`)).warnings).toEqual([])
})

const nestedAliases = Array.from({ length: 30 }, (_, at) => `a${at + 1}: &a${at + 1} [*a${at}, *a${at}]\n`).join('')

test.each([
  ['aliases of an empty list', `a0: &a0 []\n${nestedAliases}`, 'too large with its aliases expanded'],
  ['an alias inside its own anchor', 'run: &a { env: *a }', 'inside its own anchor'],
  ['deep nesting', '['.repeat(500_000), 'levels of brackets'],
  ['a huge list', `exclude: [${'a,'.repeat(400_000)}]`, 'YAML tokens'],
  ['run settings over 64 KiB', withEnv(`A: ${'x'.repeat(70_000)}`), ':3: run is larger than 64 KiB'],
  ['an overlong rollout reason', `${CLEAN}rollout: { reason: ${'x'.repeat(1_025)} }`, 'rollout.reason'],
  ['the key __proto__', withEnv('__proto__: x'), ':6: __proto__ cannot be a key'],
])('rejects a deploy file with %s', async (_, content, problem) => {
  expect(await problemsIn(content)).toEqual([expect.stringContaining(problem)])
})

test('replaces a slash in the app name with an underscore', async () => {
  expect(await read(CLEAN.replace('shop', 'acme/shop'))).toMatchObject({ name: 'acme_shop', layer: 'acme_shop' })
})

test('reports an unknown variable together with other errors', async () => {
  expect(await problemsIn(`${CLEAN.replace('8080', '"${FLEET_ADRESS}"')}  stopTimeout: 30\n`)).toHaveLength(2)
})

test('accepts a single value for a list, and names unnamed checks after their type', async () => {
  const file = await read(`${CLEAN}  secrets: TOKEN\n  checks: [{ tcp: "a:1" }, { tcp: "a:2" }]\nexclude: "*.map"\n`)
  expect(file).toMatchObject({
    exclude: ['*.map'],
    run: { secrets: ['TOKEN'], checks: [{ name: 'tcp' }, { name: 'tcp-2' }] },
  })
})

test('reports all errors at once, each with its line number', async () => {
  expect(
    await problemsIn('name: shop\nrun:\n  comand: x\n  writable: [../up]\nrollout:\n  minHealthy: soon\n'),
  ).toEqual([
    'deploy.yaml:1: source: it is required',
    'deploy.yaml:3: unknown key run.comand; did you mean command?',
    'deploy.yaml:4: run.writable.0: expected a relative path inside the image, such as var/cache',
    expect.stringMatching(/^deploy.yaml:6: rollout.minHealthy: expected a length of time/),
  ])
})

test.each([
  [
    'name: shop\nsource: .\n',
    'deploy.yaml:1: run.command: this setting is required unless the source is a container image',
  ],
  [`${CLEAN}  ports: ["80:80"]\n`, 'deploy.yaml:8: run.ports: this setting is only for containers'],
  [`${CLEAN}  secrets: [PORT]\n`, 'deploy.yaml:8: run.secrets.0: PORT is in both run.secrets and run.env'],
  [
    CLEAN.replace('8080', '"${FLEET_ADRESS}"'),
    'deploy.yaml:7: run.env.PORT: there is no variable ${FLEET_ADRESS}; did you mean ${FLEET_ADDRESS}?',
  ],
  [
    CLEAN.replace('8080', '${FLEET_TAG_PORT}'),
    'deploy.yaml:7: not valid YAML: inside { } or [ ], put a value with ${...} in quotes',
  ],
  [
    `${CLEAN}  stopTimeout: 30\n`,
    'deploy.yaml:8: run.stopTimeout: expected a length of time with its unit, such as 30s',
  ],
  [`${CLEAN}exclude: [*.map]\n`, 'put a value that starts with * in quotes'],
  ...['*/5 * * * *', '* * * * *', '@daily'].map(schedule => [
    `jobs:\n  report:\n    schedule: ${schedule}\n`,
    'deploy.yaml:3: not valid YAML: put a value that starts with * or @ in quotes',
  ]),
  ['name: shop\nrun:\n\tcommand: x\n', 'deploy.yaml:3: not valid YAML: indent with spaces, not tabs'],
  [`\`\`\`yaml\n${CLEAN}\`\`\`\n`, 'deploy.yaml:1: not valid YAML: remove the Markdown code fence'],
  ['name:\u00a0shop\nsource: .\n', 'deploy.yaml:1: not valid YAML: replace the no-break space'],
  ['name:\u00a0shop\n# note\nsource: .\n', 'deploy.yaml:1: not valid YAML: replace the no-break space'],
  [CLEAN.replace('shop', 'café'), 'é (U+00E9) is not an ASCII character'],
  [Buffer.from(CLEAN, 'latin1'), 'the file is not UTF-8'],
])('rejects the deploy file %j with a specific error', async (content, message) => {
  expect((await problemsIn(content))[0]).toContain(message)
})

test('deploy --init writes a file that deploy accepts, and never overwrites one', async () => {
  writeFileSync(join(directory, 'package.json'), '{ "scripts": { "start": "node src/main.js" } }')
  expect(
    (await runFleetctl(['deploy', '--init', directory], { env: { HOME: directory, FLEETD_DATA_DIR: directory } })).code,
  ).toBe(0)
  expect(await readDeployFile(directory)).toMatchObject({
    name: expect.stringMatching(/^My-Shop-/),
    run: { command: 'node src/main.js' },
  })

  writeFileSync(join(directory, 'deploy.yaml'), 'mine')
  expect(
    (await runFleetctl(['deploy', '--init', directory], { env: { HOME: directory, FLEETD_DATA_DIR: directory } })).code,
  ).toBe(6)
  expect(readFileSync(join(directory, 'deploy.yaml'), 'utf8')).toBe('mine')
})

test.each(['select', 'window'])('rejects an empty rollout.%s instead of treating it as unrestricted', async key => {
  expect(await problemsIn(`${CLEAN}rollout:\n  ${key}:\n`)).toEqual([expect.stringContaining(`${key}: it is empty`)])
})

test.each([
  ['{ command: ./serve }', '', 60_000],
  ['{ command: ./serve }', 'failover: Never', null],
  ['{ command: ./serve $FLEET_DATA }', '', null],
  ['{ volumes: ["data:/data"] }', '', null],
  ['{ command: ./serve $FLEET_DATA }', 'failover: 30s', 30_000],
])('given the run settings %s and the placement setting "%s", sets failover to %s', async (run, line, failover) => {
  const file = await read(`name: shop\nsource: .\nrun: ${run}\nplacement:\n  replicas: 2\n  hosts: [b, a]\n  ${line}\n`)
  const release = { layer: 'shop', run: file.written, secrets: {}, select: {} }
  expect(placementOf(file.placement!, release)).toEqual({ replicas: 2, tags: [], hosts: ['a', 'b'], failover })
})

test.each([
  ['', 'it is empty'],
  ['{ replicas: 0 }', 'fleetctl undeploy'],
  ['{ replica: 2 }', 'did you mean replicas?'],
  ['{ hosts: [] }', 'name a host'],
  ['{ failover: soon }', 'expected never, or a length of time'],
  ['{ replicas: 1 }\nrollout: { select: { disk: ssd } }', 'move its patterns to placement.tags'],
])('refuses the placement %j', async (text, message) => {
  expect(await problemsIn(`${CLEAN}placement: ${text}\n`)).toEqual([expect.stringContaining(message)])
})

test('preserves numeric arguments and expands variables in a preDeploy command', async () => {
  const yaml = 'name: a\nsource: .\ninterpolate: true\npreDeploy: [migrate, 007, $DB]\nrun: { env: { DB: shop } }'
  const { preDeploy } = await read(yaml)
  expect(preDeploy?.command).toEqual(['migrate', '007', 'shop'])
})
