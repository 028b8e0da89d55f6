import { expect, test } from 'vitest'
import { convert, runOf, web } from './support.ts'

test.each(['compose.yaml', 'compose.yml', 'docker-compose.yaml', 'docker-compose.yml'])(
  'finds a Compose file named %s',
  async name => {
    const { apps } = await convert(undefined, { files: { [name]: web() } })
    expect(apps.web).toMatchObject({ name: 'web', source: 'docker://shop', placement: { replicas: 1 } })
  },
)

test('the override file merges mappings, joins lists, and replaces commands and mounts', async () => {
  const base = web(
    'command: [a, b]',
    'environment: [A=1, B=1]',
    'ports: ["80:80"]',
    'volumes: ["one:/data", "logs:/logs"]',
    'healthcheck: { test: [CMD, old], interval: 3s }',
  )
  const override = `services:
  web:
    command: [c]
    environment: { B: 2 }
    ports: ["80:80", "81:81"]
    volumes: ["two:/data/"]
    healthcheck: { test: [CMD, new] }
`
  expect(await runOf(base, { files: { 'docker-compose.override.yml': override } })).toMatchObject({
    command: ['c'],
    env: { A: '1', B: '2' },
    ports: ['80:80', '81:81'],
    volumes: ['two:/data', 'logs:/logs'],
    checks: [{ exec: 'new', interval: '3s' }],
  })
})

test('!reset removes a value, and !override replaces it', async () => {
  const override = 'services:\n  web:\n    ports: !override ["81:81"]\n    environment: { A: !reset null }\n'
  const files = { 'compose.override.yaml': override }
  const run = await runOf(web('ports: ["80:80"]', 'environment: [A=1, B=1]'), { files })
  expect([run.ports, run.env]).toEqual([['81:81'], { B: '1' }])
})

test('reads the files listed in COMPOSE_FILE', async () => {
  const files = { '.env': 'COMPOSE_FILE=compose.yaml:prod.yaml', 'prod.yaml': web('user: app') }
  expect(await runOf(web('user: root'), { files })).toEqual({ user: 'app' })
})

test.each([
  [',', 'compose.yaml,prod.yaml'],
  ['', 'compose.yaml:prod.yaml'],
])('splits COMPOSE_FILE when COMPOSE_PATH_SEPARATOR is "%s"', async (separator, list) => {
  const files = { '.env': `COMPOSE_PATH_SEPARATOR=${separator}\nCOMPOSE_FILE=${list}`, 'prod.yaml': web('user: app') }
  expect(await runOf(web('user: root'), { files })).toEqual({ user: 'app' })
})

test('explicit keys override keys merged with "<<", and earlier YAML anchors override later ones', async () => {
  const anchors =
    'x-a: &a { user: a, stop_signal: INT }\nx-b: &b { user: b, stop_signal: HUP, stop_grace_period: 3s }\n'
  const { apps, notes } = await convert(anchors + web('user: own', '<<: [*a, *b]'))
  expect(apps.web!.run).toEqual({ user: 'own', stopSignal: 'INT', stopTimeout: '3s' })
  expect(notes).toEqual([])
})

test('follows extends into another file and resolves paths relative to that file', async () => {
  const files = {
    'base/common.yaml': 'services:\n  root: { build: app, env_file: vars }\n  app: { extends: root, user: app }\n',
    'base/vars': 'A=1\nB=1',
    'base/app/Dockerfile': 'FROM scratch',
  }
  const compose = 'services:\n  web:\n    extends: { file: base/common.yaml, service: app }\n    environment: [B=2]\n'
  expect((await convert(compose, { files })).apps).toEqual({
    web: {
      stack: expect.any(String),
      name: 'web',
      build: { context: 'base/app' },
      run: { user: 'app', env: { A: '1', B: '2' } },
      placement: { replicas: 1 },
    },
  })
})

test.each([
  ['$SET ${SET}s', 'x xs'],
  ['${NONE:-a} ${EMPTY:-b} ${EMPTY-c}|${NONE-d}', 'a b |d'],
  ['${SET:+a} ${EMPTY:+b}|${EMPTY+c}|${NONE+d}', 'a |c|'],
  ['${NONE:-${NONE:-{$SET}}}}', '{x}}'],
  ['${SET:?needed} $$SET $1 $', 'x $SET $1 $'],
  ['$BOTH', 'shell'],
])('interpolates %s', async (template, value) => {
  const options = { files: { '.env': 'SET=x\nEMPTY=\nBOTH=file' }, shell: { BOTH: 'shell' } }
  expect((await runOf(web(`environment: { A: "${template}" }`), options)).env).toEqual({ A: value })
})

test('reports variables that are unset or come from the shell', async () => {
  const compose = web('environment: [A=$NONE, "B=${NONE:?}", C=$HERE, HERE, GONE, "D=${NONE:-}"]')
  const { apps, listed } = await convert(compose, { shell: { HERE: 'x' } })
  expect(apps.web!.run.env).toEqual({ A: '', B: '', C: 'x', HERE: 'x', D: '' })
  expect(listed).toEqual([
    ...['A', 'B', 'C', 'HERE'].map(name => `review web.environment.${name}`),
    'dropped web.environment.GONE',
  ])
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
  expect((await runOf(web('env_file: vars'), { files: { vars } })).env).toEqual({
    A: 'one',
    B: 'two one\n"q" $A',
    C: "$A \\n it's",
    D: 'a#b',
    E: 'spaced  value',
    F: 'multi\nline',
  })
})

test('applies env files in order, reads a raw file literally and reports a missing file', async () => {
  const compose = web('env_file: [one, { path: two, format: raw }, gone]')
  const { apps, listed } = await convert(compose, { files: { one: 'A=1\nB=1', two: 'B="$A" # x' } })
  expect(apps.web!.run.env).toEqual({ A: '1', B: '"$A" # x' })
  expect(listed).toContain('dropped web.env_file.2')
})

test('reports every Compose key that the conversion drops, with its line number', async () => {
  const compose = `${web(
    'privileged: true',
    'future_key: 1',
    'restart: on-failure',
    'deploy: { replicas: 1, resources: { limits: { pids: 9 } }, placement: { constraints: [a] } }',
    'ports: [{ target: 80, published: 80, other: 1 }]',
    'volumes: [{ source: data, target: /data, volume: { subpath: a } }]',
    'healthcheck: { test: ok, start_interval: 1s }',
  )}volumes: { data: { external: true } }\nconfigs: { a: { file: a } }\ninclude: [other.yaml]\n`
  const dropped = (await convert(compose)).notes.filter(({ code }) => code === 'dropped')
  expect(dropped.map(({ place, key }) => `${place.split(':')[1]} ${key}`).sort()).toEqual(
    [
      ...['4 services.web.privileged', '5 services.web.future_key', '6 services.web.restart'],
      ...['7 services.web.deploy.resources.limits.pids', '7 services.web.deploy.placement'],
      ...['8 services.web.ports.0.other', '9 services.web.volumes.0.volume'],
      ...['10 services.web.healthcheck.start_interval', '11 volumes.data.external', '12 configs', '13 include'],
    ].sort(),
  )
})

test.each([
  ['', 'compose.yaml:1: the Compose file has no services'],
  ['services: [web]', 'compose.yaml:1: services: expected a mapping'],
  [
    'services:\n  web:\n    user: a',
    'compose.yaml:2: services.web: the service has neither an "image" nor a "build" setting',
  ],
  ['services:\n  ../web: { image: a }', 'expected a name of letters'],
  ['services:\n\tweb:', 'compose.yaml:2: not valid YAML'],
  [web('ports: "80:80"'), 'compose.yaml:4: services.web.ports: expected a list'],
  [web('user: ${A'), 'compose.yaml:4: expected ${NAME}'],
  [web('user: "a\\0"'), 'compose.yaml:4: the value has a NUL'],
  [web(`command: echo "a`), 'a quote is never closed'],
  [web('extends: web'), 'the services extend each other in a cycle'],
  [web('extends: base'), 'there is no service base'],
  [web('extends: { file: gone.yaml, service: a }'), 'compose.yaml:4: extends: there is no file'],
  [web('depends_on: [web]'), 'depends_on has a cycle'],
  [web('env_file: vars'), 'vars:2: expected NAME=VALUE'],
])('rejects the Compose file %j with a specific error', async (compose, message) => {
  await expect(convert(compose, { files: { vars: 'A=1\nnot a variable' } })).rejects.toMatchObject({
    code: 'bad-input',
    message: expect.stringContaining(message),
  })
})
