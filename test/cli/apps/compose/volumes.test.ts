import { expect, test } from 'vitest'
import { read, refusalOf, runOf, web } from './support.ts'

const KEY = '-----BEGIN PRIVATE KEY-----\nabc\n'
const volumeOf = (mount: unknown): string => /^[^:/]+/.exec(String(mount))![0]

test("named and anonymous volumes are the stack's, and absolute paths the host's", async () => {
  const long = '{ type: volume, source: data, target: /sub, volume: { subpath: a/b, nocopy: true } }'
  const tmpfs = '{ type: tmpfs, target: /run, tmpfs: { size: 1m, mode: 01777 } }'
  const compose = web(
    `volumes: ["data:/data:ro,cached", "same:/same", /cache, "/etc/localtime:/etc/localtime:ro", ${long}, ${tmpfs}]`,
  )
  const anonymous = expect.stringMatching(/^anonymous-web-cache-\w{6}/)
  expect(await runOf(`${compose}volumes: { data: null, same: { name: shop_data } }`)).toEqual({
    volumes: ['data:/data:ro', 'data:/same', anonymous, '/etc/localtime:/etc/localtime:ro', 'data/a/b:/sub:nocopy'],
    sharedVolumes: ['data', anonymous],
    tmpfs: ['/run:size=1M,mode=1777'],
  })
})

test('project files are read-only or seed a volume, and a missing directory is an empty volume', async () => {
  const compose = web(
    'volumes: ["${PWD}/a.conf:/a.conf:ro", "../lib:/lib:ro", "./config:/config", "./data:/data", "~/games:/games"]',
  )
  const run = await runOf(compose, { files: { 'a.conf': 'a', 'config/b': 'b', '../lib/c': 'c' } })
  const [config, data, games] = run.sharedVolumes as string[]
  expect(run.files).toEqual([
    { source: './a.conf', target: '/a.conf' },
    { source: '../lib', target: '/lib' },
    { source: './config', target: '/config', volume: config },
  ])
  expect(run.volumes).toEqual([`${data}:/data:nocopy`, `${games}:/games:nocopy`])
})

test('one path is one volume in every service, and nested paths stay nested', async () => {
  const { apps } = await read(
    `${web('volumes: ["./var/data:/data"]')}  a: { image: a, volumes: ["./var/data/up/:/up:ro", "./var/data/new:/new"] }
  backup: { image: a, volumes: ["./var:/backup:ro"] }
  b: { image: a, volumes_from: ["web:ro"] }`,
    { files: { 'var/data/up/logo': 'x', 'var/other': 'y' } },
  )
  const [volume] = apps.web!.run.sharedVolumes as string[]
  expect(apps.a!.run).toMatchObject({
    files: [{ source: './var/data/up', volume: `${volume}/up`, readOnly: true }],
    volumes: [`${volume}/new:/new:nocopy`],
  })
  expect(apps.backup!.run.files).toEqual([
    { source: './var', target: '/backup', exclude: ['/data/*'] },
    { source: './var/data', target: '/backup/data', volume, readOnly: true },
  ])
  expect(apps.b!.run.files).toEqual([{ source: './var/data', target: '/data', volume, readOnly: true }])
})

test('the volumes of an inactive profile neither rename a volume nor stop the deploy', async () => {
  const compose = `${web('volumes: ["./data/db:/db"]')}  tool: { image: a, profiles: [tool], volumes: ["./data:/data"] }
  other: { image: a, profiles: [other], volumes: ["nfs:/nfs"] }
volumes: { nfs: { driver: nfs } }`
  const [without, active] = [await runOf(compose), await runOf(compose, { profiles: ['tool'] })]
  expect(volumeOf(without.volumes)).toBe(volumeOf(active.volumes))
})

test('a mounted directory leaves out the files that hold credentials, and its private keys become secrets', async () => {
  const compose = `${web('volumes: [".:/app:ro"]', 'env_file: conf/vars')}secrets: { pw: { file: pw.txt } }`
  const files = {
    '.env': 'A=1',
    'conf/vars': 'B=1',
    'pw.txt': 'x',
    'compose.prod.yaml': '',
    'tls/a.key': KEY,
    'tls/a.pem': 'cert',
  }
  const { apps, values, warnings } = await read(compose, { files })
  expect(apps.web!.run.files).toEqual([
    {
      source: '.',
      target: '/app',
      exclude: ['/.env', '/compose.prod.yaml', '/compose.yaml', '/conf/vars', '/pw.txt', '/tls/a.key'],
    },
    { secret: 'FILE__TLS_A_KEY', target: '/app/tls/a.key' },
  ])
  expect(values).toEqual({ FILE__TLS_A_KEY: KEY })
  expect(warnings).toEqual([expect.stringContaining('.env, conf/vars, pw.txt may hold credentials')])
})

test('an env file or a private key that is mounted by itself becomes a secret', async () => {
  const { values } = await read(web('volumes: ["./.env:/app/.env:ro", "./server:/key:ro"]'), {
    files: { '.env': 'A=b', server: KEY },
  })
  expect(values).toEqual({ FILE__ENV: 'A=b', FILE__SERVER: KEY })
})

test.each(['~/.ssh', '$HOME/.ssh'])('does not send %s to the fleet', async source => {
  const lines = await refusalOf(web(`volumes: ["${source}:/root/.ssh:ro"]`), { files: { '../home/.ssh/config': 'a' } })
  expect(lines).toEqual([expect.stringContaining('files in your home directory are not sent')])
})

test('configs and secrets become files', async () => {
  const compose = `${web('configs: [file, { source: text, target: /t, mode: 0440, uid: "5" }]', 'secrets: [db-pw, { source: env, target: e }, outer]')}
configs: { file: { file: a.conf }, text: { content: "host $HOST, $$1" } }
secrets: { db-pw: { file: pw }, env: { environment: PIN_CODE }, outer: { external: true, name: SHARED } }`
  const { apps, values } = await read(compose, {
    files: { 'a.conf': 'a', pw: 'hunter2\n', '.env': 'HOST=db\nPIN_CODE=1' },
  })
  expect(apps.web).toMatchObject({ groupSecrets: ['SHARED'], run: { unredacted: ['HOST'] } })
  expect(apps.web!.run.files).toEqual([
    { source: './a.conf', target: '/file' },
    { content: 'host ${secret:HOST}, $$1', target: '/t', mode: '0440', uid: 5 },
    { secret: 'FILE__db_pw', target: '/run/secrets/db-pw' },
    { secret: 'PIN_CODE', target: '/run/secrets/e' },
    { secret: 'SHARED', target: '/run/secrets/outer' },
  ])
  expect(values).toEqual({ HOST: 'db', FILE__db_pw: 'hunter2\n', PIN_CODE: '1' })
})

test('a missing path of the host is created where Compose would, unless it is a socket or a device', async () => {
  const long = (source: string, more = '') => `{ type: bind, source: ${source}, target: ${source}${more} }`
  const mounts = [
    ...['/srv/a:/a', '/srv/b:/b:ro', '/var/run/docker.sock:/s', '/dev/bus:/bus'].map(each => `"${each}"`),
    ...[
      long('/c'),
      long('/d', ', bind: { create_host_path: true }'),
      long('/e', ', bind: { create_host_path: false }'),
    ],
  ]
  expect((await runOf(web(`volumes: [${mounts}]`))).volumes).toEqual([
    ...['/srv/a:/a:create', '/srv/b:/b:ro,create', '/var/run/docker.sock:/s', '/dev/bus:/bus'],
    ...['/c:/c', '/d:/d:create', '/e:/e'],
  ])
})
