import { expect, test } from 'vitest'
import { envOf, read, refusalOf, runOf, web } from './support.ts'

test.each(['compose.yaml', 'compose.yml', 'docker-compose.yaml', 'docker-compose.yml'])('finds %s', async name => {
  const { services } = await read(undefined, { files: { [name]: web() } })
  expect(services[0]).toMatchObject({
    file: { layer: 'shop-web', source: 'docker://shop', placement: { replicas: 1 }, groupSecrets: [], warnings: [] },
    image: { reference: 'shop', pull: 'missing' },
  })
  expect(services[0]!.file.placeOf('source')).toMatch(new RegExp(`${name}:3$`))
})

test('names the stack after -p, COMPOSE_PROJECT_NAME, name or the directory, in that order', async () => {
  const files = { '.env': 'COMPOSE_PROJECT_NAME=env' }
  const named = `name: My.Name\n${web('environment: [A=$COMPOSE_PROJECT_NAME]')}`
  expect((await read(named, { files, projectName: 'flag' })).apps.web).toMatchObject({
    stack: 'flag',
    run: { env: { A: 'flag' } },
  })
  expect((await read(named, { files })).stack).toBe('env')
  expect((await read(named)).stack).toBe('myname')
  expect((await read(web(), { folder: '_My Shop' })).stack).toBe('myshop')
})

test('projects and services whose names differ only in punctuation get different names', async () => {
  const names = ['a-b', 'a_b', 'a--b', 'a-b-', 'a-b_', 'x'.repeat(70), 'x'.repeat(71)]
  const stacks = await Promise.all(names.map(async projectName => (await read(web(), { projectName })).stack))
  expect(new Set(stacks).size).toBe(names.length)
  const { apps } = await read('services: { a_b: { image: a }, a-b: { image: a }, My.Db: { image: a } }')
  expect(Object.values(apps).map(({ name }) => name)).toEqual([expect.stringMatching(/^a-b-\w{6}$/), 'a-b', 'my-db'])
})

test('the override file merges mappings, joins lists, and replaces commands and mounts', async () => {
  const base = web(
    'command: [a, b]',
    'environment: [A=1, B=1]',
    'ports: ["80:80"]',
    'volumes: ["/one:/data", "/logs:/logs"]',
    'healthcheck: { test: [CMD, old], interval: 3s }',
  )
  const override = `services:
  web:
    command: [c]
    environment: { B: 2 }
    ports: ["80:80", "81:81"]
    volumes: ["/two:/data/"]
    healthcheck: { test: [CMD, new] }
`
  expect(await runOf(base, { files: { 'docker-compose.override.yml': override } })).toMatchObject({
    command: ['c'],
    env: { A: '1', B: '2' },
    ports: ['80:80', '81:81'],
    volumes: ['/two:/data:create', '/logs:/logs:create'],
    checks: [{ exec: ['new'], interval: '3s' }],
  })
})

test('!reset removes a value, and !override replaces it', async () => {
  const override = 'services:\n  web:\n    ports: !override ["81:81"]\n    environment: { A: !reset null }\n'
  const run = await runOf(web('ports: ["80:80"]', 'environment: [A=1, B=1]'), {
    files: { 'compose.override.yaml': override },
  })
  expect(run).toEqual({ ports: ['81:81'], env: { B: '1' } })
})

test.each([
  [',', 'compose.yaml,prod.yaml'],
  ['', 'compose.yaml:prod.yaml'],
])('splits COMPOSE_FILE when COMPOSE_PATH_SEPARATOR is "%s"', async (separator, list) => {
  const files = { '.env': `COMPOSE_PATH_SEPARATOR=${separator}\nCOMPOSE_FILE=${list}`, 'prod.yaml': web('user: app') }
  expect(await runOf(web('user: root'), { files })).toEqual({ user: 'app' })
})

test('explicit keys override those merged with "<<", and earlier anchors override later ones', async () => {
  const anchors =
    'x-a: &a { user: a, stop_signal: INT }\nx-b: &b { user: b, stop_signal: HUP, stop_grace_period: 3s }\n'
  expect(await runOf(anchors + web('user: own', '<<: [*a, *b]'))).toEqual({
    user: 'own',
    stopSignal: 'INT',
    stopTimeout: '3s',
  })
})

test('follows extends into another file, whose paths start at its own directory', async () => {
  const files = {
    'base/common.yaml': 'services:\n  root: { build: app, env_file: vars }\n  app: { extends: root, user: app }\n',
    'base/vars': 'A=1\nB=1',
  }
  const compose = 'services:\n  web:\n    extends: { file: base/common.yaml, service: app }\n    environment: [B=2]\n'
  expect((await read(compose, { files })).apps.web).toMatchObject({
    build: { context: 'base/app' },
    run: { user: 'app', env: { A: '1', B: '2' } },
  })
})

test('an included project has its own directory and .env, and the including one overrides it', async () => {
  const files = {
    '.env': 'B=outer',
    'db/compose.yaml': 'services:\n  db: { image: db, user: a, environment: [A, B], volumes: ["./conf:/conf:ro"] }\n',
    'db/.env': 'A=inner\nB=inner',
    'db/conf': 'x',
  }
  const { apps, values } = await read(`include: [db/compose.yaml]\n${web()}  db: { user: b }\n`, { files })
  expect(apps.db!.run).toMatchObject({ user: 'b', files: [{ source: './db/conf' }] })
  expect(values).toEqual({ DB_ENV__A: 'inner', B: 'outer' })
})

test('leaves out inactive profiles and services without replicas, whatever keys they have', async () => {
  const others = '  debug: { image: a, profiles: [debug], mac_address: a }\n  off_1: { image: a, scale: 0 }\n'
  const { services, inactive } = await read(web('depends_on: { off_1: {}, debug: { required: false } }') + others)
  expect([services.map(({ dependsOn }) => dependsOn), inactive]).toEqual([[[]], ['debug', 'off-1']])
  expect(await refusalOf(web() + others, { profiles: ['debug'] })).toEqual([
    expect.stringContaining('debug.mac_address'),
  ])
  expect(await refusalOf(web('depends_on: [debug]') + others)).toEqual([
    expect.stringContaining('only in profile debug'),
  ])
})

test.each([
  ['$SET ${SET}s', 'x xs'],
  ['${NONE:-a} ${EMPTY:-b} ${EMPTY-c}|${NONE-d}', 'a b |d'],
  ['${SET:+a} ${EMPTY:+b}|${EMPTY+c}|${NONE+d}', 'a |c|'],
  ['${NONE:-${NONE:-{$SET}}}}', '{x}}'],
  ['${SET:?needed} $$SET $1 $', 'x $SET $1 $'],
  ['$BOTH', 'shell'],
  ['${FLEET_ADDRESS} $${FLEET_NODE}', '${FLEET_ADDRESS} ${FLEET_NODE}'],
])('interpolates %s', async (template, value) => {
  const options = { files: { '.env': 'SET=x\nEMPTY=\nBOTH=file' }, shell: { BOTH: 'shell' } }
  expect(await envOf(web(`environment: { A: "${template}" }`), options)).toEqual({ A: value })
})

test('--env-file takes the place of .env, and a later one wins', async () => {
  const files = { '.env': 'A=0\nC=0', one: 'A=1\nB=1', two: 'B=2' }
  expect(await envOf(web('environment: [A, B, C]'), { files, envFiles: ['one', 'two'] })).toEqual({ A: '1', B: '2' })
})

test('warns once of a variable that is not set, and refuses one that is required', async () => {
  const { warnings } = await read(web('environment: [A=$NONE, B=$NONE, GONE]'))
  expect(warnings).toEqual(['compose.yaml:4: services.web.environment.A: ${NONE} is not set, so it is empty'])
  expect(await refusalOf(web('user: ${NONE:?who}'))).toEqual([
    'compose.yaml:4: services.web.user: NONE needs a value (who); set it in .env or the shell',
  ])
})

test('reads unquoted numbers, and a block at the end of the file, as Compose does', async () => {
  const numbers = '{ A: 1.10, B: 010, C: 0x1F, D: True, E: 1_000, F: "010", G: 22:22, H: 1234567.5, I: yes }'
  expect(Object.values(await envOf(web(`environment: ${numbers}`))).join(' ')).toBe(
    '1.1 8 31 true 1000 010 22:22 1.2345675e+06 yes',
  )
  expect(await envOf(`${web()}    environment:\n      A: |\n        a\n      B: |\n        b`)).toEqual({
    A: 'a\n',
    B: 'b',
  })
})

const ENV_FILE = String.raw`# a comment
A=one # another
B="two $A\n\"q\" \$A"
export C='$A \n it\'s'
D: a#b

E =  spaced  value
F="multi
line" # last
NOT_SET
`

test.each([
  ['with LF line endings', ENV_FILE],
  ['with CRLF and a byte order mark', `\ufeff${ENV_FILE.replaceAll('\n', '\r\n')}`],
])('reads an env file %s', async (_, vars) => {
  expect(await envOf(web('env_file: vars'), { files: { vars } })).toEqual({
    A: 'one',
    B: 'two one\n"q" $A',
    C: "$A \\n it's",
    D: 'a#b',
    E: 'spaced  value',
    F: 'multi\nline',
  })
})

test('bytes that are not UTF-8 are refused in a value of an env file, but not in a comment', async () => {
  const files = (text: string) => ({ files: { vars: Buffer.from(text, 'latin1') } })
  expect(await envOf(web('env_file: vars'), files('A=1 # é'))).toEqual({ A: '1' })
  expect(await refusalOf(web('env_file: vars'), files('\nA=é'))).toEqual([
    expect.stringContaining('vars:2: the value has U+FFFD'),
  ])
})

test('applies env files in order, reads a raw file literally and skips an optional one', async () => {
  const compose = web('env_file: [one, { path: two, format: raw }, { path: gone, required: false }]')
  expect(await envOf(compose, { files: { one: 'A=1\nB=1', two: 'B="$A" # x' } })).toEqual({ A: '1', B: '"$A" # x' })
})

test('names every key that cannot be honoured, each with its line', async () => {
  const compose = `${web(
    'post_start: [{ command: a }]',
    'enviroment: [A=1]',
    'network_mode: service:vpn',
    'ports: [{ target: 80, other: 1 }, "99999:80"]',
    'volumes: ["data:/data"]',
    'logging: { driver: gelf, options: { a: b } }',
    'env_file: gone',
    'sysctls: { vm.max_map_count: 1 }',
    'x-fleet: { rollout: { dedline: 1m } }',
  )}volumes: { data: { driver: nfs }, unused: { driver: nfs } }\n`
  const lines = await refusalOf(compose)
  expect(
    lines.map(line => line.split(': ', 2).join(' ').replace('compose.yaml:', '').replace('services.web.', '')).sort(),
  ).toEqual(
    [
      ...['4 post_start', '5 enviroment', '6 network_mode', '7 ports.0.other', '7 ports.1', '9 logging.driver'],
      ...['10 env_file.0', '11 sysctls.vm.max_map_count', '12 x-fleet.rollout.dedline', '14 volumes.data.driver'],
    ].sort(),
  )
  expect(lines[1]).toContain('did you mean environment?')
})

test.each([
  ['', 'compose.yaml:1: the Compose file has no services'],
  ['services: [web]', 'compose.yaml:1: services: expected a mapping'],
  ['services:\n  web:\n    user: a', 'compose.yaml:2: services.web: the service has neither'],
  ['services:\n  ../web: { image: a }', 'expected a name of letters'],
  ['services:\n\tweb:', 'compose.yaml:2: not valid YAML'],
  ['services: { web: { image: "a:$TAG" } }', 'expected the name of an image; set TAG'],
  [web('ports: "80:80"'), 'compose.yaml:4: services.web.ports: expected a list'],
  [web('user: ${A'), 'compose.yaml:4: expected ${NAME}'],
  [web('user: "a\\0"'), 'compose.yaml:4: the value has a NUL'],
  [web('environment: [__proto__=a]'), '__proto__ cannot be a name'],
  [web(`command: echo "a`), 'a quote or a bracket is never closed'],
  [web('extends: web'), 'the services extend each other in a cycle'],
  [web('extends: { file: gone.yaml, service: a }'), 'compose.yaml:4: extends: there is no file'],
  [`include: [compose.yaml]\n${web()}`, 'compose.yaml:1: include.0: the files include each other in a cycle'],
  [web('depends_on: [web]'), 'depends_on has a cycle'],
  [web('env_file: vars'), 'vars:2: expected NAME=VALUE'],
])('refuses %j', async (compose, message) => {
  expect((await refusalOf(compose, { files: { vars: 'A=1\nnot a variable' } }))[0]).toContain(message)
})
