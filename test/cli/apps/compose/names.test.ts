import { expect, test } from 'vitest'
import { convert, web } from './support.ts'

const withDb = (lines: string[], db = 'image: postgres', name = 'db') =>
  convert(`${web(...lines)}  ${name}: { ${db} }\n`)
const variablesOf = ({ run }: { run: { env?: object } }) => Object.entries(run.env!).map(entry => entry.join('='))

const REFERENCES = [
  'URL=postgres://db@NAME/db',
  'URL=jdbc:postgresql://NAME:6000/shop',
  'URL=http://NAME',
  'BROKERS=NAME:9092,other:9092',
  'PGHOST=NAME',
  'CONNECTION=Host=NAME;Port=6000;Database=db',
]

test.for(REFERENCES)('keeps the host in %s, publishes no port, and deploys that service first', async reference => {
  const variable = reference.replace('NAME', 'db')
  const { apps, services, notes } = await withDb([`environment: ["${variable}"]`], 'image: redis, expose: [6379]')
  expect(variablesOf(apps.web!)).toEqual([variable])
  expect(apps.db!.run).toEqual({ checks: [{ tcp: 'localhost:6379' }] })
  expect([services.map(({ service }) => service), notes]).toEqual([['db', 'web'], []])
})

test.for(REFERENCES)('rewrites the host in %s if it is not a DNS label', async reference => {
  const { apps } = await withDb([`environment: ["${reference.replace('NAME', 'my_db')}"]`], 'image: redis', 'my_db')
  expect(variablesOf(apps.web!)).toEqual([reference.replace('NAME', 'my-db')])
})

test.each([
  ['POSTGRES_USER=my_db', false],
  ['FILE=/var/my_db/a.my_db', false],
  ['URL=https://my_db.example.com/my_db', false],
  ['MAIL=my_db@example.com', false],
  ['STORE=my_db', true],
  ['IMAGE=my_db:16', true],
])(
  'does not treat the variable %s as a reference to a service (flagged for review: %s)',
  async (variable, isListed) => {
    const { apps, notes } = await withDb([`environment: ["${variable}"]`], 'image: postgres', 'my_db')
    expect(variablesOf(apps.web!)).toEqual([variable])
    expect(notes.some(({ service }) => service === 'web')).toBe(isListed)
  },
)

test.for(['5433:5432', '127.0.0.1:5432:5432'])('publishes only the port %s that the file asks for', async port => {
  const { apps } = await withDb(['environment: [URL=postgres://db/shop]'], `image: postgres, ports: ["${port}"]`)
  expect(variablesOf(apps.web!)).toEqual(['URL=postgres://db/shop'])
  expect(apps.db!.run).toEqual({ ports: [port], checks: [{ tcp: 'localhost:5432' }] })
})

test("rewrites container names, network aliases and links in a command to the service's name", async () => {
  const db = 'image: postgres, container_name: one, networks: { back: { aliases: [two] } }'
  const { apps } = await withDb(['links: ["db:three"]', 'command: wait one:5432 two:5432 -h three'], db)
  expect(apps.web!.run.command).toEqual(['wait', 'db:5432', 'db:5432', '-h', 'db'])
})

test("rewrites a service's own name in its healthcheck to 127.0.0.1", async () => {
  const { apps } = await convert(web('healthcheck: { test: "curl http://web:8000/" }'))
  expect(apps.web!.run.checks).toMatchObject([{ exec: 'curl http://127.0.0.1:8000/' }])
})

test('warns about a dependency that no setting refers to, if its name changes', async () => {
  expect((await withDb(['depends_on: [db]'], 'image: redis')).listed).toEqual([])
  expect((await withDb(['depends_on: [my_db]'], 'image: redis', 'my_db')).listed).toEqual([
    'review web.depends_on.my_db',
  ])
})

test('converts service names that are invalid in DNS to unique labels', async () => {
  const { apps } = await convert(
    `${web('environment: [A=http://My_Api]')}  my-api: { image: a }\n  My_Api: { image: a }\n`,
  )
  expect(apps.web!.run.env).toEqual({ A: 'http://my-api-2' })
  expect(apps.My_Api).toMatchObject({ name: 'my-api-2' })
})

test.each([
  ['name: My_Shop\n', {}, 'my-shop'],
  ['name: shop\n', { COMPOSE_PROJECT_NAME: 'blog' }, 'blog'],
  [`name: ${'a'.repeat(80)}\n`, {}, 'a'.repeat(58)],
])('names the stack after the project (%$)', async (name, shell, stack) => {
  const { apps } = await convert(`${name}${web()}  ${'b'.repeat(80)}: { image: a }\n`, { shell })
  expect(Object.values(apps).map(app => app.stack)).toEqual([stack, stack])
})

test.each(['redis://db:6379', 'redis://default:c0rrect-h0rse@db:6379'])(
  'reads "-u %s" in a command as a URL, not as user:password',
  async url => {
    const { apps } = await withDb([`command: redis-cli -u ${url} ping`])
    const command = JSON.stringify(apps.web!.run.command)
    expect(command).toMatch(/redis:\/\/.*db:6379/)
    expect(command).not.toContain('c0rrect-h0rse')
  },
)
