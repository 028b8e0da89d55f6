import { expect, test } from 'vitest'
import { envFileSecrets } from '../../../../cli/apps/compose/index.ts'
import { read, refusalOf, runOf, web } from './support.ts'

const VALUE = 'hunter2'
const files = { '.env': `DB_PASSWORD=${VALUE}\nURL=redis://:\${DB_PASSWORD}@example.com\nPLAIN=${VALUE}` }

test.each([
  ...['POSTGRES_PASSWORD', 'PGPASSWORD', 'DB_PASS', 'SECRET_KEY_BASE', 'apiKey', 'GITHUB_TOKEN', 'NEO4J_AUTH'].map(
    name => `environment: { ${name}: ${VALUE} }`,
  ),
  `environment: { spring.datasource.password: ${VALUE} }`,
  `environment: { STRIPE: sk_live_${VALUE}0123456789 }`,
  `environment: { PEM: "-----BEGIN PRIVATE KEY-----\\n${VALUE}" }`,
  `environment: { URL: "postgres://app:${VALUE}@example.com/shop" }`,
  `environment: { URL: "postgres://app:a/${VALUE}@example.com/shop" }`,
  `environment: { URL: "https://example.com/?a=1&token=${VALUE}" }`,
  `environment: { DSN: "app:${VALUE}@tcp(example.com)/shop" }`,
  `environment: { DSN: "Server=example.com;Password=a ${VALUE};" }`,
  `environment: { JAVA_OPTS: "-Xmx1g -Ddb.password=${VALUE}" }`,
  `environment: { CONFIG: '{"password": "${VALUE}"}' }`,
  `environment: { CONFIG: "db:\\n  password: ${VALUE}" }`,
  `environment: { CONFIG: "app['smtp_password'] = '${VALUE}'" }`,
  'environment: { OTHER: "a-${DB_PASSWORD}" }',
  'environment: { OTHER_PASSWORD: $PLAIN }',
  'environment: { OTHER: "amqp://a:${PLAIN}@mq" }',
  `environment: { OTHER: "\${NO_PASSWORD:-${VALUE}}" }`,
  'environment: [DB_PASSWORD]',
  'environment: [URL]',
  `command: redis-server --requirepass ${VALUE}`,
  `command: [serve, --password, "a ${VALUE}"]`,
  'command: serve -x $DB_PASSWORD',
  `entrypoint: serve --api-key=${VALUE}`,
  `healthcheck: { test: [CMD, redis-cli, -a, ${VALUE}, ping] }`,
  `healthcheck: { test: "mysqladmin ping -u root -p${VALUE}" }`,
  `healthcheck: { test: "curl -u admin:${VALUE} localhost" }`,
  `labels: [users=admin:$$apr1$$${VALUE}$$0123456789abcdef]`,
  'x-fleet: { preDeploy: [migrate, $URL] }',
])('the credential in %s becomes a secret that logs redact', async line => {
  const { services, secrets, warnings } = await read(web(line), { files })
  expect(JSON.stringify([services, warnings])).not.toMatch(/hunter2|\\u0000/)
  expect([...secrets.values()]).toMatchObject([{ value: expect.stringContaining(VALUE) }])
  expect(services[0]!.file).toMatchObject({ usedSecrets: [...secrets.keys()], warnings: [] })
  expect(services[0]!.file.run.unredacted).toBeUndefined()
})

test.each([
  `build: { dockerfile_inline: FROM a, args: [NPM_TOKEN=${VALUE}] }`,
  'build: { dockerfile_inline: FROM a, args: [A=$DB_PASSWORD] }',
  `build: "https://git:${VALUE}@example.com/a.git"`,
  'user: $DB_PASSWORD',
  'volumes: ["./$DB_PASSWORD:/a"]',
  'labels: ["$DB_PASSWORD=a"]',
])('refuses a credential that cannot become a secret: %s', async line => {
  const lines = await refusalOf(web(line), { files })
  expect(lines).toEqual([expect.stringContaining('looks like a credential')])
  expect(lines[0]).not.toContain(VALUE)
})

test('literal settings such as TOKEN_TTL or PUBLIC_KEY stay in the release', async () => {
  const env = {
    TOKEN_TTL: '60',
    ALLOW_EMPTY_PASSWORD: 'yes',
    SSL_KEY: '/etc/a.key',
    PUBLIC_KEY: 'abc',
    SMTP_PASSWORD: '',
    AUTH_METHOD: 'trust',
    URL: 'https://example.com:8443/@me',
  }
  expect(await runOf(web(`environment: ${JSON.stringify(env)}`))).toEqual({ env })
})

test('every value of an env file is a secret unless it is harmless, under the name that an import gives it', async () => {
  const text = 'MODE=production\nPORT=8080\nDEBUG=false\nEMPTY=\nDB_PASS=1234\nSEED=a1b2c3d4e5f6a7b8c9\nnode.name=a'
  const { apps, values } = await read(web('env_file: .env'), { files: { '.env': text } })
  const dotted = Object.keys(values).at(-1)!
  expect(apps.web!.run).toEqual({
    env: {
      ...{ PORT: '8080', DEBUG: 'false', EMPTY: '', 'node.name': `\${secret:${dotted}}` },
      ...{ MODE: '${secret:MODE}', DB_PASS: '${secret:DB_PASS}', SEED: '${secret:SEED}' },
    },
    unredacted: ['MODE', dotted],
  })
  const imported = envFileSecrets('.env', text, {})
  for (const [name, value] of Object.entries(values)) expect(imported.get(name)?.value).toBe(value)
})

test("a service's secrets keep their names whatever the other services hold", async () => {
  const own = web('environment: [TOKEN=one]', 'env_file: web.env')
  const options = { files: { 'web.env': 'KEY=a', 'db.env': 'KEY=b' } }
  const both = await read(
    own.replace('services:\n', '$&  db: { image: a, environment: [TOKEN=two], env_file: db.env }\n'),
    options,
  )
  expect(both.values).toEqual({ DB_ENV__KEY: 'b', DB__TOKEN: 'two', WEB_ENV__KEY: 'a', WEB__TOKEN: 'one' })
  expect(both.apps.web).toEqual((await read(own, options)).apps.web)
})

test('hides a password that is repeated where nothing says that it is one', async () => {
  const { env } = await runOf(web('environment: [PASSWORD=tr0ub4dor, LOGIN=admin/tr0ub4dor]'))
  expect(env).toMatchObject({ LOGIN: 'admin/${secret:WEB__LOGIN}' })
})

test('a variable in a command line is split into arguments as under Compose', async () => {
  const options = { files: { '.env': `ARGS='--port 80 "a b"'\nKEY='c d;'` } }
  const { apps, values } = await read(web(`command: serve $ARGS "$KEY"`), options)
  const command = apps.web!.run.command as string[]
  expect(command.map(word => word.replaceAll(/\$\{secret:(\w+)\}/g, (_, name) => values[name]!))).toEqual([
    'serve',
    '--port',
    '80',
    'a b',
    'c d;',
  ])
  expect(values.KEY).toBe('c d;')
  expect(await refusalOf(web('command: serve $ARGS'), { stored: Object.keys(values) })).toEqual([
    expect.stringContaining('several arguments'),
  ])
})

test('without .env, the stored secrets give the same release', async () => {
  const compose = `${web('environment: ["URL=a://u:${DB_PASSWORD:?}@${DB_HOST:-db}", API_KEY]', 'secrets: [pw]')}secrets: { pw: { file: pw } }`
  const local = await read(compose, { files: { '.env': 'DB_PASSWORD=a\nDB_HOST=b\nAPI_KEY=c', pw: 'd' } })
  const bare = await read(compose, { stored: Object.keys(local.values) })
  expect([bare.apps, bare.values]).toEqual([local.apps, {}])
  expect(bare.warnings).toEqual([expect.stringContaining('stored secrets are used: DB_PASSWORD, DB_HOST, API_KEY')])
})

test('a name alone in an env file refers to the stored secret', async () => {
  const options = { files: { 'web.env': 'A\nB\nC' }, stored: ['WEB_ENV__A', 'B'] }
  expect((await runOf(web('env_file: web.env'), options)).env).toEqual({ A: '${secret:WEB_ENV__A}', B: '${secret:B}' })
})

test('refuses to guess a value that only a stored secret has', async () => {
  expect(await refusalOf(web('user: ${WHO:-root}'), { stored: ['WHO'] })).toEqual([
    expect.stringContaining('cannot be read back'),
  ])
})

test('dollar signs stay literal beside a secret', async () => {
  const compose = web(
    'environment: ["URL=$TOKEN/$$1", HASH=$$2y$$HOME]',
    'command: echo $$HOME',
    'healthcheck: { test: "test $$A$$$$" }',
  )
  expect((await read(compose, { shell: { TOKEN: 'a' } })).services[0]!.file.written).toMatchObject({
    command: ['echo', '$HOME'],
    env: { HASH: '$2y$HOME' },
    envTemplates: { URL: '${secret:TOKEN}/$$1' },
    checks: [{ exec: 'test $A$$' }],
  })
})
