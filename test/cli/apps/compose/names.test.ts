import { expect, test } from 'vitest'
import { convert, web } from './support.ts'

const DB = 'db.service.${FLEET_GROUP}.fleet'
const OWN = '${FLEET_ADDRESS}'

const withDb = (lines: string[], db = 'image: postgres') => convert(`${web(...lines)}  db: { ${db} }\n`)

test.each([
  ['URL=postgres://db@db/db', `postgres://db@${DB}/db`, 5432],
  ['URL=jdbc:postgresql://db:6000/shop', `jdbc:postgresql://${DB}:6000/shop`, 6000],
  ['URL=http://db', `http://${DB}`, 80],
  ['BROKERS=db:9092,other:9092', `${DB}:9092,other:9092`, 9092],
  ['PGHOST=db', DB, 5432],
  ['CONNECTION=Host=db;Port=6000;Database=db', `Host=${DB};Port=6000;Database=db`, 6000],
])("rewrites the host in %s to a DNS name and publishes the service's port", async (variable, value, port) => {
  const { apps, notes } = await withDb([`environment: ["${variable}"]`])
  expect(Object.values(apps.web!.run.env as object)).toEqual([value])
  expect(apps.db!.run).toMatchObject({ ports: [`${OWN}:${port}:${port}`], services: { db: { port } } })
  expect(notes).toContainEqual(
    expect.objectContaining({ service: 'db', text: expect.stringContaining('whole network') }),
  )
})

test.each([
  ['POSTGRES_USER=db', false],
  ['FILE=/var/db/a.db', false],
  ['URL=https://db.example.com/db', false],
  ['MAIL=db@example.com', false],
  ['STORE=db', true],
  ['IMAGE=db:16', true],
])(
  'does not treat the variable %s as a reference to a service (flagged for review: %s)',
  async (variable, isListed) => {
    const { apps, notes } = await withDb([`environment: ["${variable}"]`])
    expect(Object.entries(apps.web!.run.env as object).map(entry => entry.join('='))).toEqual([variable])
    expect(apps.db!.run.ports).toBeUndefined()
    expect(notes.some(({ service }) => service === 'web')).toBe(isListed)
  },
)

test('keeps a service with a remapped port reachable whether a variable holds its URL or its host name', async () => {
  const db = 'image: postgres, ports: ["5433:5432"]'
  const byUrl = await withDb(['environment: [URL=postgres://db/shop]'], db)
  expect([byUrl.apps.web!.run.env, byUrl.apps.db!.run.ports]).toEqual([
    { URL: `postgres://${DB}:5433/shop` },
    ['5433:5432'],
  ])
  const byHost = await withDb(['environment: [DB_HOST=db, DB_PORT=5432]'], db)
  expect(byHost.apps.db!.run.ports).toEqual(['5433:5432', `${OWN}:5432:5432`])
})

test('picks a free host port when another service already publishes the same one', async () => {
  const { apps } = await withDb(['ports: ["80:80"]', 'environment: [A=http://db/a, B=http://db/b]'], 'image: api')
  expect(apps.web!.run.env).toEqual({ A: `http://${DB}:10080/a`, B: `http://${DB}:10080/b` })
  expect(apps.db!.run.ports).toEqual([`${OWN}:10080:80`])
})

test("publishes a dependency's port on the host's address instead of on loopback", async () => {
  const { apps } = await withDb(['environment: [PGHOST=db]'], 'image: postgres, ports: ["127.0.0.1:5432:5432"]')
  expect(apps.db!.run.ports).toEqual([`${OWN}:5432:5432`])
})

test('rewrites container names, network aliases and links in a command to the DNS name', async () => {
  const db = 'image: postgres, container_name: one, networks: { back: { aliases: [two] } }'
  const { apps } = await withDb(['links: ["db:three"]', 'command: wait one:5432 two:5432 -h three'], db)
  expect(apps.web!.run.command).toEqual(['wait', `${DB}:5432`, `${DB}:5432`, '-h', DB])
})

test("rewrites a service's own name in its healthcheck to 127.0.0.1", async () => {
  const { apps } = await convert(web('healthcheck: { test: "curl http://web:8000/" }'))
  expect(apps.web!.run.checks).toMatchObject([{ exec: 'curl http://127.0.0.1:8000/' }])
})

test('warns about a dependency that no setting refers to, and about a dependency with an unknown port', async () => {
  expect((await withDb(['depends_on: [db]'])).listed).toContain('review web.depends_on.db')
  const { apps, notes } = await withDb(['environment: [API_HOST=db]'], 'image: api')
  expect(apps.web!.run.env).toEqual({ API_HOST: DB })
  expect(notes).toMatchObject([{ service: 'db', text: expect.stringContaining('unknown port') }])
})

test('converts service names that are invalid in DNS to unique labels', async () => {
  const { apps } = await convert(
    `${web('environment: [A=http://My_Api]')}  my-api: { image: a }\n  My_Api: { image: a }\n`,
  )
  expect(apps.web!.run.env).toEqual({ A: 'http://my-api-2.service.${FLEET_GROUP}.fleet' })
  expect(apps.My_Api).toMatchObject({ name: 'my-api-2', run: { services: { 'my-api-2': { port: 80 } } } })
})

test.each(['redis://db:6379', 'redis://default:c0rrect-h0rse@db:6379'])(
  'reads "-u %s" in a command as a URL, not as user:password',
  async url => {
    const { apps } = await withDb([`command: redis-cli -u ${url} ping`])
    const command = JSON.stringify(apps.web!.run.command)
    expect(command).toContain('redis://')
    expect(command).toContain('db.service.')
    expect(command).not.toContain('c0rrect-h0rse')
  },
)

test.each([
  [[], 'expose: [9000]', [0]],
  [['environment: [URL=http://db:9000]'], 'expose: [9000, 9001, 9000/udp]', [1, 2]],
  [['depends_on: [db]'], 'expose: [9000/tcp]', []],
  [[], 'expose: [9001, 9000-9002, 9000-9003, 53/udp], ports: ["9000-9002:9000-9002", "53/udp"]', [2]],
])('reports "expose" entries as dropped if their ports are not published (%j, %s)', async (lines, keys, dropped) => {
  const { listed } = await withDb(lines, `image: store, ${keys}`)
  expect(listed.filter(note => note.includes('expose'))).toEqual(dropped.map(at => `dropped db.expose.${at}`))
})
