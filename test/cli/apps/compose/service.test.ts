import { describe, expect, test } from 'vitest'
import { read, refusalOf, runOf, web } from './support.ts'

test.each([
  [
    String.raw`command: a "b c" 'd\n' "" e\ f x#y $$(g h) #i`,
    { command: ['a', 'b c', 'd\\n', '', 'e f', 'x#y', '$(g h)'] },
  ],
  ['command: a 2>/dev/null', { command: ['a'] }],
  ['privileged: true\n    device_cgroup_rules: ["c 1:3 r"]', { privileged: true }],
  ['entrypoint: ""', { entrypoint: [] }],
  ['command: []', { command: [] }],
  [
    'ports: [80, "0:81", "::1:82:82", "127.0.0.1::83", "84-85:84-85/UDP", { target: 86, published: 8086, mode: host }]',
    { ports: ['80', '81', '[::1]:82:82', '127.0.0.1::83', '84-85:84-85/udp', '8086:86'] },
  ],
  ['network_mode: host\n    ports: ["80:80"]', { networkMode: 'host' }],
  ['healthcheck: { disable: true, test: a }', { healthcheck: false }],
  ['stop_signal: 3\n    stop_grace_period: 0s', { stopSignal: 'SIGQUIT', stopTimeout: '10ms' }],
  ['shm_size: 256mb\n    mem_limit: 1.5g', { shmSize: '256M', resources: { memory: '1610612736' } }],
  ['cpu_quota: 50000\n    deploy: { resources: { limits: { pids: 9 } } }', { resources: { cpus: 0.5, pids: 9 } }],
  [
    'ulimits: { nproc: 5, memlock: { soft: -1, hard: -1 } }',
    { ulimits: { nproc: 5, memlock: { soft: -1, hard: -1 } } },
  ],
  [
    'extra_hosts: { a: host-gateway, b: ["::1"] }\n    dns: 192.0.2.1',
    { extraHosts: ['a:host-gateway', 'b:::1'], dns: ['192.0.2.1'] },
  ],
  ['devices: [{ source: /dev/a, permissions: r }]\n    ipc: shareable', { devices: ['/dev/a:/dev/a:r'] }],
  ['deploy: { resources: { reservations: { devices: [{ capabilities: [gpu], count: 2 }] } } }', { gpus: 2 }],
  ['labels: [a.b=c, d]\n    init: "true"\n    tty: false', { labels: { 'a.b': 'c', d: '' }, init: true }],
  ['logging: { driver: json-file, options: { max-size: 1m } }\n    develop: { watch: [] }', {}],
])('reads %s', async (lines, run) => {
  expect(await runOf(web(lines))).toEqual(run)
})

test("a health check has Compose's defaults, and the rollout waits for as long as Compose would", async () => {
  expect((await read(web('healthcheck: { test: a || b, start_period: 5m }'))).apps.web).toMatchObject({
    run: {
      healthcheck: false,
      checks: [{ exec: 'a || b', interval: '30s', timeout: '30s', failures: 3, startPeriod: '5m' }],
    },
    rollout: { deadline: '8m' },
  })
  expect((await read(web('healthcheck: { test: a, interval: 1s, timeout: 1s }'))).apps.web!.rollout).toBeUndefined()
})

test('a service restarts by its policy, or else by whether it is evidently a server', async () => {
  const { services } = await read(`services:
  web:
    image: a
    depends_on: { db: { condition: service_healthy, restart: true }, migrate: { condition: service_completed_successfully } }
  db: { image: a }
  migrate: { image: a, restart: on-failure }
  api: { image: a, expose: [80] }
  once: { image: a, restart: "no", ports: [80] }
  kept: { image: a, restart: unless-stopped }
  swarm: { image: a, restart: always, deploy: { restart_policy: { condition: on-failure } } }
`)
  expect(
    services.map(({ service, file: { run } }) => `${service} ${run.oneShot ? 'one-shot' : run.restart}`).join(', '),
  ).toBe('db on-failure, migrate one-shot, web auto, api on-failure, once never, kept undefined, swarm on-failure')
  expect(services[2]!.dependsOn).toEqual([
    { service: 'db', condition: 'healthy', restart: true, required: true },
    { service: 'migrate', condition: 'completed', restart: false, required: true },
  ])
})

describe('networks', () => {
  test('other names of a service become aliases, and no value is rewritten', async () => {
    const db = '  My_db: { image: a, container_name: pg, hostname: h, networks: { default: { aliases: [sql] } } }\n'
    const env = { URL: 'tcp://My_db:5432', SERVER: 'pg', OLD: 'shop-My_db-1' }
    const { apps, warnings } = await read(web(`environment: ${JSON.stringify(env)}`, 'links: ["My_db:database"]') + db)
    expect([apps.web!.run.env, warnings]).toEqual([env, []])
    expect(apps.My_db!.run.aliases).toEqual(['My_db', 'pg', 'h', 'shop-My_db-1', 'sql', 'database'])
  })

  test('warns of the isolation and the neighbours that one network lacks', async () => {
    const networks = 'networks:\n  front: { external: true }\n  back: { internal: true }\n'
    const { warnings } = await read(`${web('networks: [front]')}  db: { image: a, networks: [back] }\n${networks}`)
    expect(warnings).toEqual([
      expect.stringMatching(/:7: networks: .* web and db can reach each other/),
      expect.stringMatching(/:8: networks.front: no other project/),
      expect.stringMatching(/:9: networks.back.internal: .* db can connect to the outside/),
    ])
  })

  test('refuses a static address only if the project uses it', async () => {
    const dns = '  dns: { image: a, networks: { default: { ipv4_address: 10.0.0.2 } } }\n'
    expect((await read(web('dns: 10.0.0.20') + dns)).warnings).toEqual([expect.stringContaining('ipv4_address')])
    expect(await refusalOf(web('dns: 10.0.0.2') + dns)).toEqual([expect.stringContaining('the project uses this one')])
  })
})

test('refuses replicas that would share a volume', async () => {
  for (const volume of ['./data:/data', './file:/file'])
    expect(await refusalOf(web('scale: 2', `volumes: ["${volume}"]`), { files: { file: 'x' } })).toEqual([
      expect.stringContaining('cannot share a volume'),
    ])
  expect((await read(web('scale: 2', 'volumes: [/cache]'))).apps.web!.placement).toEqual({ replicas: 2 })
})

describe('builds', () => {
  const files = { 'app/Dockerfile': 'FROM a' }

  test('a service that runs the image of another gets its build', async () => {
    const compose =
      'services:\n  worker: { image: "app:latest" }\n  cron: { image: shop-api }\n  web: { image: app, build: app }\n  api: { build: { context: app, target: api } }\n'
    const { apps, services } = await read(compose, { files })
    expect([apps.worker!.build, apps.cron!.build]).toEqual([{ context: 'app' }, { context: 'app', target: 'api' }])
    expect(services.filter(({ image }) => image !== undefined)).toEqual([])
  })

  test('pulls the image if the sources to build it are not there', async () => {
    expect((await read(web('build: gone'))).services[0]!.image).toEqual({ reference: 'shop', pull: 'missing' })
  })

  test("carries Compose's build keys over", async () => {
    const build =
      '{ context: app, dockerfile_inline: FROM a, args: [A, B, C=3], secrets: [npm], ssh: [default], additional_contexts: { lib: lib }, cache_from: [a] }'
    const compose = `${web(`build: ${build}`, 'platform: linux/aarch64')}secrets: { npm: { file: npmrc } }`
    expect((await read(compose, { shell: { A: 'one' } })).apps.web!.build).toEqual({
      context: 'app',
      dockerfileInline: 'FROM a',
      args: { A: 'one', C: '3' },
      platform: ['linux/arm64'],
      secrets: { npm: { file: 'npmrc' } },
      ssh: { default: '' },
      contexts: { lib: 'lib' },
    })
  })
})

describe('x-fleet', () => {
  test.each(['{ domains: $DOMAIN }', '{ run: { domains: [shop.example.com] } }'])(
    '%s finds its port',
    async section => {
      const { services } = await read(web('ports: ["127.0.0.1:8080:3000"]', `x-fleet: ${section}`), {
        shell: { DOMAIN: 'shop.example.com' },
      })
      expect(services[0]!.file.run).toMatchObject({
        domains: [{ name: 'shop.example.com' }],
        services: { 'shop-web': { port: 3000 } },
        checks: [{ tcp: '127.0.0.1:3000' }],
      })
    },
  )

  test("the top level gives defaults, a service overrides them, and lists add to Compose's", async () => {
    const top =
      'x-fleet:\n  group: prod\n  rollout: { minHealthy: 1s, maxUnavailable: 2 }\n  placement: { hosts: [a] }\n'
    const own =
      'x-fleet: { placement: { hosts: b }, run: { ports: [81], services: { api: { port: 80 } }, domains: { name: a.example.com, service: api } } }'
    const { group, apps } = await read(top + web('ports: [80]', own))
    expect([group, apps.web]).toMatchObject([
      'prod',
      {
        group: 'prod',
        rollout: { minHealthy: '1s', maxUnavailable: 2 },
        placement: { replicas: 1, hosts: ['b'] },
        run: { ports: ['80', 81], services: { 'shop-api': { port: 80 } }, domains: [{ service: 'shop-api' }] },
      },
    ])
  })

  test.each([
    ['{ domains: a.example.com }', 'a domain needs the one port'],
    ['{ group: prod }', 'move this to the top-level x-fleet'],
    ['{ stack: other }', 'the stack is named after the project'],
    ['{ preDeploy: "migrate $URL" }', 'cannot hold a value from .env'],
    ['{ run: { checks: [{ http: "http://a:hunter2@localhost/" }] } }', 'looks like a credential'],
  ])('refuses %s', async (section, message) => {
    expect(await refusalOf(web(`x-fleet: ${section}`), { shell: { URL: 'a' } })).toEqual([
      expect.stringContaining(message),
    ])
  })
})
