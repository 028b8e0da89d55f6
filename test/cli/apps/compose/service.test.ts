import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { convert, runOf, web } from './support.ts'

test('splits a command string into arguments without shell expansion', async () => {
  const run = await runOf(web(String.raw`command: echo "a b" 'c\d' e\ f "" $$HOME *`))
  expect(run.command).toEqual(['echo', 'a b', 'c\\d', 'e f', '', '$HOME', '*'])
})

test('drops and reports the part of a command after a shell operator', async () => {
  const { apps, listed } = await convert(web('command: ./migrate && ./serve'))
  expect([apps.web!.run.command, listed]).toEqual([['./migrate'], ['review web.command']])
})

test('joins entrypoint and command into a correctly quoted shell line', async () => {
  const run = await runOf(web('entrypoint: printf [%s]', `command: ["it's", "$$HOME", "a  b", "", "*"]`))
  expect(execFileSync('sh', ['-c', run.command as string], { encoding: 'utf8' })).toBe("[it's][$HOME][a  b][][*]")
})

test('converts ports in short and long syntax and reports an invalid port', async () => {
  const { apps, listed } = await convert(
    web(
      'ports:',
      '  - 22:22',
      '  - 127.0.0.1:9000-9001:90-91/UDP',
      '  - "::1:81:81/tcp"',
      '  - { target: 80, published: "8080", host_ip: 10.0.0.1, protocol: tcp, mode: host }',
      '  - 3000',
      '  - 70000:1',
    ),
  )
  expect(apps.web!.run.ports).toEqual([
    '22:22',
    '127.0.0.1:9000-9001:90-91/udp',
    '[::1]:81:81',
    '10.0.0.1:8080:80',
    '3000',
  ])
  expect(listed).toEqual(expect.arrayContaining(['review web.ports.4', 'dropped web.ports.5']))
})

test('disables failover for a service with a named volume and suggests pinning it to a host', async () => {
  const { apps, notes } = await convert(web('volumes: ["a:/a:ro", { type: volume, source: b, target: /b }]'))
  expect(apps.web).toMatchObject({
    run: { volumes: ['a:/a:ro', 'b:/b'] },
    placement: { replicas: 1, failover: 'never' },
  })
  expect(notes).toMatchObject([{ key: 'services.web', text: expect.stringContaining('placement.hosts') }])
})

test.each([
  ['./data:/var/lib/db', ['./data:/var/lib/db'], 'review'],
  ['./new:/anywhere', ['./new:/anywhere'], 'review'],
  ['/srv/files:/files:ro', ['/srv/files:/files:ro'], 'review'],
  ['.:/app', undefined, 'dropped'],
  ['./data:/data:ro', undefined, 'dropped'],
  ['./site.conf:/etc/site.conf', undefined, 'dropped'],
  ['~/.ssh:/root/.ssh', undefined, 'dropped'],
  ['C:\\code:/app', undefined, 'dropped'],
])('converts the bind mount %s to %j and reports it', async (mount, volumes, code) => {
  const { apps, listed } = await convert(web(`volumes: ['${mount}']`), { files: { 'data/a': '', 'site.conf': '' } })
  expect(apps.web!.run.volumes).toEqual(volumes)
  expect(listed).toContain(`${code} web.volumes.0`)
})

test('warns about a volume shared by two services and a database without a volume', async () => {
  const { listed } = await convert(
    `${web('volumes: ["a:/a"]')}  two: { image: b, volumes: ["a:/a"] }\n  db: { image: "postgres:16" }\n`,
  )
  expect(listed).toEqual(expect.arrayContaining(['review two.volumes.0', 'review db']))
})

test('converts tmpfs mounts to writable paths', async () => {
  const run = await runOf(web('tmpfs: /run:size=1m', 'volumes: [{ type: tmpfs, target: /tmp }]'))
  expect(run).toEqual({ writable: ['tmp', 'run'] })
})

test.each([
  ['mem_limit: 512mb', { memory: '512M' }],
  ['mem_limit: 268435456', { memory: '268435456' }],
  ['cpus: 1.5', { cpus: 1.5 }],
  ['deploy: { resources: { limits: { memory: 1.5GB, cpus: "0.25" } } }', { memory: '1.5G', cpus: 0.25 }],
])('converts %s to the equivalent resource limit', async (line, resources) => {
  expect(await runOf(web(line))).toEqual({ resources })
})

test('drops and reports values that deploy would reject', async () => {
  const { apps, listed } = await convert(web('user: ":"', 'stop_signal: SIGRTMIN+3', 'stop_grace_period: 1m30s'))
  expect(apps.web!.run).toEqual({ stopTimeout: '1m30s' })
  expect(listed).toEqual(['dropped web.user', 'dropped web.stop_signal'])
})

test.each([
  ['deploy: { replicas: 3 }', { replicas: 3 }],
  ['scale: 2', { replicas: 2 }],
  ['deploy: { mode: global }', undefined],
])('converts %s to the placement %j', async (line, placement) => {
  expect((await convert(web(line))).apps.web!.placement).toEqual(placement)
})

test.each([
  ['[CMD, curl, -f, "http://localhost/?a&b"]', "curl -f 'http://localhost/?a&b'"],
  ['[CMD-SHELL, "test $$A || exit 1"]', 'test $A || exit 1'],
  ['ping || exit 1', 'ping || exit 1'],
])('the healthcheck %s becomes an exec check', async (written, exec) => {
  const { apps } = await convert(web(`healthcheck: { test: ${written}, interval: 10s, retries: 5, start_period: 5m }`))
  expect(apps.web!.run.checks).toEqual([{ exec, interval: '10s', timeout: '30s', failures: 5 }])
  expect(apps.web!.rollout).toEqual({ deadline: '370s' })
})

test.each(['disable: true', 'test: [NONE]', 'test: ok'])(
  'disables the image\'s HEALTHCHECK when the Compose healthcheck has "%s"',
  async setting => {
    expect((await runOf(web(`healthcheck: { ${setting} }`))).healthcheck).toBe(false)
  },
)

test('adds a TCP check to a service with one port and no healthcheck', async () => {
  const run = await runOf(web('ports: ["8080:80"]'))
  expect(run).toEqual({ ports: ['8080:80'], checks: [{ tcp: 'localhost:80' }] })
})

test('converts build settings and copies them to services that use the built image', async () => {
  const build = 'build: { context: app, dockerfile: Prod, target: run, args: [A=1, B] }'
  const files = { 'app/Prod': 'FROM scratch AS run', '.env': 'B=2' }
  const { apps } = await convert(`${web(build, 'platform: linux/x86_64')}  worker: { image: shop }\n`, { files })
  const settings = { context: 'app', dockerfile: 'Prod', target: 'run', args: { A: '1', B: '2' } }
  expect([apps.web!.build, apps.worker!.build]).toEqual([{ ...settings, platform: ['linux/amd64'] }, settings])
})

test.each([
  [{ isFromRegistry: false }, 'shop:latest'],
  [{ isFromRegistry: true }, 'docker://shop'],
])('given a local image with the properties %j, sets the source to %s', async (shop, source) => {
  expect((await convert(web(), { images: { shop } })).apps.web!.source).toBe(source)
})

const ORDERED = `services:
  web: { image: a, depends_on: { api: {}, migrate: { condition: service_completed_successfully } } }
  api: { image: a, environment: [CACHE_URL=redis://cache] }
  cache: { image: redis }
  migrate: { image: a }
  debug: { image: a, profiles: [tools] }
`

test('orders services by dependency and skips one-off commands and inactive profiles', async () => {
  const toDeploy = async (shell = {}) =>
    (await convert(ORDERED, { shell })).services.filter(each => !each.leftOut).map(({ service }) => service)
  expect(await toDeploy()).toEqual(['cache', 'api', 'web'])
  expect(await toDeploy({ COMPOSE_PROFILES: 'tools' })).toContain('debug')
})
