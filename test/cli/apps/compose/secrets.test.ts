import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'
import { convert, web } from './support.ts'

const VALUE = 'hunter2'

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
  'environment: { OTHER: "a-${DB_PASSWORD}" }',
  `environment: { OTHER: "\${NO_PASSWORD:-${VALUE}}" }`,
  'environment: [DB_PASSWORD]',
  'environment: [URL]',
  'env_file: .env',
  `command: redis-server --requirepass ${VALUE}`,
  `command: [serve, --password, "a ${VALUE}"]`,
  'command: serve -x $DB_PASSWORD',
  `entrypoint: serve --api-key=${VALUE}`,
  `healthcheck: { test: [CMD, redis-cli, -a, ${VALUE}, ping] }`,
  `healthcheck: { test: "mysqladmin ping -u root -p${VALUE}" }`,
  `healthcheck: { test: "curl -u admin:${VALUE} localhost" }`,
])('the credential in %s becomes a secret, and its value appears nowhere', async line => {
  const files = { '.env': `DB_PASSWORD=${VALUE}\nURL=redis://:\${DB_PASSWORD}@example.com` }
  const converted = await convert(web(line), { files })
  expect(JSON.stringify(converted)).not.toMatch(/hunter2|\\u0000/)
  expect(converted.secrets).toHaveLength(1)
  expect(converted.apps.web!.run.secrets).toEqual([converted.secrets[0]!.name])
})

test.each([
  `build: { args: [NPM_TOKEN=${VALUE}] }`,
  'build: { args: [A=$DB_PASSWORD] }',
  `build: "https://git:${VALUE}@example.com/a.git"`,
  'command: --requirepass $DB_PASSWORD',
  'user: $DB_PASSWORD',
  'ports: ["$DB_PASSWORD:80"]',
  'volumes: ["./$DB_PASSWORD:/a"]',
  'tmpfs: /$DB_PASSWORD',
  'platform: $DB_PASSWORD',
  `labels: [password=${VALUE}]`,
])('omits and reports a credential that cannot become a secret: %s', async line => {
  const converted = await convert(web(line), { files: { '.env': `DB_PASSWORD=${VALUE}` } })
  expect(JSON.stringify(converted)).not.toMatch(/hunter2|\\u0000/)
  expect(converted.notes).not.toEqual([])
})

test('does not turn settings such as TOKEN_TTL or PUBLIC_KEY into secrets', async () => {
  const env = {
    TOKEN_TTL: '60',
    ALLOW_EMPTY_PASSWORD: 'yes',
    SSL_KEY: '/etc/a.key',
    PUBLIC_KEY: 'abc',
    SMTP_PASSWORD: '',
    AUTH_METHOD: 'trust',
    KEYCLOAK_REALM: 'shop',
    URL: 'https://example.com:8443/@me',
  }
  expect((await convert(web(`environment: ${JSON.stringify(env)}`))).apps.web!.run).toEqual({ env })
})

test("replaces a URL's password with a secret reference, but keeps a user name that equals the password", async () => {
  const db = '  db: { image: postgres, environment: [POSTGRES_USER=postgres, POSTGRES_PASSWORD=postgres] }\n'
  const { apps, secrets } = await convert(web('environment: ["URL=postgres://postgres:postgres@db/postgres"]') + db)
  expect(secrets).toMatchObject([{ name: 'POSTGRES_PASSWORD', origin: expect.stringContaining('compose.yaml:5') }])
  expect(apps.db!.run.env).toEqual({ POSTGRES_USER: 'postgres' })
  expect(apps.web!.run).toEqual({
    env: { URL: 'postgres://postgres:${POSTGRES_PASSWORD}@db/postgres' },
    secrets: ['POSTGRES_PASSWORD'],
  })
})

test('creates two secrets when services give the same variable different values', async () => {
  const others = ['same: { image: a, environment: [TOKEN=one] }', 'other: { image: a, environment: [TOKEN=two] }']
  const { apps } = await convert(`${web('environment: [TOKEN=one]')}  ${others.join('\n  ')}\n`)
  expect([apps.web!.run, apps.same!.run]).toEqual([{ secrets: ['TOKEN'] }, { secrets: ['TOKEN'] }])
  expect(apps.other!.run).toEqual({ env: { TOKEN: '${OTHER_TOKEN}' }, secrets: ['OTHER_TOKEN'] })
})

test("replaces a password inside another variable's value with a secret reference", async () => {
  const { apps } = await convert(web('environment: [PASSWORD=tr0ub4dor, LOGIN=admin/tr0ub4dor]'))
  expect(apps.web!.run.env).toEqual({ LOGIN: 'admin/${PASSWORD}' })
})

test.each([`[printf, "[%s]", "<$TOKEN>"]`, `[sh, -c, "printf [%s] '<$TOKEN>'"]`, `[sh, -c, 'printf [%s] "<$TOKEN>"']`])(
  'a secret with spaces and quotes stays a single argument in the command %s',
  async written => {
    const [program, ...args] = (await convert(web(`command: ${written}`))).apps.web!.run.command as [string]
    expect(execFileSync(program, args, { env: { ...process.env, TOKEN: `a  'b" *` }, encoding: 'utf8' })).toBe(
      `[<a  'b" *>]`,
    )
  },
)

test('converts a *_FILE variable that points to a Compose secret into a secret read from its file', async () => {
  const service = web('secrets: [db]', 'environment: [DB_PASSWORD_FILE=/run/secrets/db]')
  const { apps, secrets, directory } = await convert(`${service}secrets: { db: { file: db.txt } }\n`)
  expect(apps.web!.run).toEqual({ secrets: ['DB_PASSWORD'] })
  expect(secrets).toMatchObject([{ name: 'DB_PASSWORD', file: `${directory}/db.txt` }])
})

test('keeps escaped dollar signs literal when a variable refers to a secret', async () => {
  const { directory } = await convert(
    web('environment: ["URL=redis://:${TOKEN}@example.com/$$1", HASH=$$2y$$HOME]', 'command: echo $$HOME'),
  )
  expect((await readDeployFile(directory)).written).toEqual({
    network: 'private',
    stack: expect.any(String),
    command: ['echo', '$HOME'],
    env: { HASH: '$2y$HOME' },
    envTemplates: { URL: 'redis://:${TOKEN}@example.com/$$1' },
  })
})
