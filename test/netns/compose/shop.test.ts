import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import { untilAlive } from '../../process/deploy/fleet.ts'
import { writeFiles } from '../../support/containers.ts'
import { FLEETCTL } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { getJson } from '../../support/http.ts'
import { lacks } from '../../support/needs.ts'
import { type Machine, SITE_NEEDS, Site, SOON } from '../private-network/site.ts'

// One project, in ./shop, under Compose itself, on one host and on three. Each test goes on from the one before.
// A short run has only the copy on three hosts, since the Compose guide runs a project on one.

const IMPORT = `${join(import.meta.dirname, 'images/import')}`
const IMAGES = 'nginx postgres redis clients'
const NEEDS = [
  ...SITE_NEEDS,
  'docker-compose',
  'restic',
  '/usr/sbin/nginx',
  '/usr/bin/redis-server',
  '/usr/bin/pg_createcluster',
]

const answersAfter = (upload: string) => ({
  page: 'Welcome to nginx',
  report: [
    ...['greeting: hello', 'server: nginx', 'user: app', 'queue: PONG', 'products: coffee tea', 'migrations: 1'],
    ...[`orders: ${upload}`, `uploads: ${upload} ${upload.toUpperCase()} placeholder`],
  ].join('\n'),
})

describe.skipIf(lacks(...NEEDS))('a Compose project with six services', { timeout: 600_000 }, () => {
  let site: Site
  let [a, b, c] = [] as Machine[]
  let [first, second] = [] as string[]

  /** Starts a script on a machine, with fleetctl pointed at host a. */
  function start({ within }: Machine, script: string, key = site.box.operatorKey) {
    const env = `export FLEETCTL_API=unix:${a.daemon?.socket} FLEETCTL_KEY=${key} FLEETCTL_ENGINE=podman`
    const prelude = `${env} XDG_CACHE_HOME=${site.box.dir}/cache; exec 2>&1; fleetctl() { ${process.execPath} ${FLEETCTL} "$@"; }`
    return spawn(within[0]!, [...within.slice(1), 'sh', '-ec', `${prelude}\n${script}`], { detached: true })
  }

  async function type(script: string, { code = 0, on = a, key }: { code?: number; on?: Machine; key?: string } = {}) {
    const child = start(on, script, key)
    const [pieces, [exited]] = await Promise.all([child.stdout.toArray(), once(child, 'exit')])
    const output = pieces.join('')
    expect(exited, `${script}\n${output}`).toBe(code)
    return output
  }

  async function copyOfProject(name: string) {
    const directory = join(site.box.dir, 'projects', name)
    cpSync(join(import.meta.dirname, 'shop'), directory, { recursive: true })
    await writeFiles(directory, {
      '.env': `REDIS_PASSWORD=queue-${name}-horse\n`,
      'db/password.txt': `db-${name}-horse\n`,
    })
    return directory
  }

  function edit(directory: string, file: string, from: string, to: string) {
    const text = readFileSync(join(directory, file), 'utf8')
    expect(text).toContain(from)
    writeFileSync(join(directory, file), text.replace(from, to))
  }

  /** Each host lets releases have power over it, so that only a deployer key's limits refuse that. */
  function admit(machine: Machine) {
    const config = join(site.box.dir, `${machine.name}-consent.yaml`)
    writeFileSync(config, 'releaseUsers: [root]\n')
    return site.join(machine, { flags: ['--config', config] })
  }

  const reportOf = ({ address }: Machine) => a.get(`http://${address}:8080/api/report`)

  /** Uploads a file, and returns what the shop answers once the worker has handled it. */
  async function visit(host: Machine, upload: string) {
    await expect.poll(() => a.get(`http://${host.address}:8080/api/upload?${upload}`), SOON).toBe('queued')
    await expect.poll(() => reportOf(host), SOON).toContain(`orders: ${upload}`)
    return { page: await a.get(`http://${host.address}:8080/`), report: await reportOf(host) }
  }

  const appsOf = async (stack: string) => (await a.daemon.json('status', stack)).apps as AppView[]
  const releasesOf = async (stack: string) =>
    Object.fromEntries((await appsOf(stack)).map(({ app, hosts }) => [app, hosts.map(({ digest }) => digest).join()]))
  const hostOf = async (app: string) => {
    const [{ hosts }] = await appsOf(app)
    return site.machines.find(({ name }) => name === hosts[0].name)!
  }
  /** Lists the running containers of all hosts as "NAME ID". */
  const containers = () =>
    site.machines.flatMap(host =>
      host
        .sh(`${host === a ? 'podman' : 'docker'} ps --format '{{.Names}} {{.ID}}'`)
        .split('\n')
        .filter(Boolean),
    )

  beforeAll(async () => {
    site = await Site.create()
    a = await site.plug('a', 'podman')
    b = await site.plug('b', 'docker')
    c = await site.plug('c', 'docker')
    await Promise.all([admit(a), type(`${IMPORT} podman ${IMAGES}`)])
    first = await copyOfProject('first')
    second = await copyOfProject('second')
  })
  afterAll(() => site?.close())

  test.runIf(FULL)('gives these answers under Compose and Docker', async () => {
    await type(`${IMPORT} docker ${IMAGES}`, { on: b })
    // Debian's Docker has no buildx, which Compose needs to build.
    await type(
      `cd ${first}; docker build --quiet --tag localhost/shop-app app; docker-compose up --detach --no-build`,
      { on: b },
    )
    expect(await visit(b, 'apple')).toEqual(answersAfter('apple'))
    await type(`cd ${first}; docker-compose down --volumes --timeout 0`, { on: b })
  })

  test.runIf(FULL)('gives the same answers on one host, and puts no credential into a release', async () => {
    expect(await type(`fleetctl deploy ${first}/compose.yaml`, { code: 5 })).toMatch(
      /REDIS_PASSWORD \(new\).*--import-secrets/,
    )
    const output = await type(`fleetctl deploy ${first}/compose.yaml --import-secrets`)
    expect(output.match(/^building /gm)).toHaveLength(1)
    expect(await visit(a, 'apple')).toEqual(answersAfter('apple'))
    for (const { target } of await appsOf('shop'))
      expect(JSON.stringify(await getJson(a.daemon, `/v1/manifests/${target!.digest}`))).not.toContain('horse')
    expect(await type(`cd ${first}; fleetctl deploy`)).toContain('nothing to do')
    const logs = await type('fleetctl logs shop')
    expect(logs).toMatch(/^migrate a +\| migrated\n(.*\n)*worker a +\| working$/m)
    expect(logs.match(/\| migrated$/gm)).toHaveLength(1)
  })

  test('gives the same answers on three hosts, beside a first copy that it does not touch', async () => {
    await Promise.all([admit(b), admit(c)])
    await untilAlive(a.daemon, 3)
    const before = containers()
    // Without this, the hosts that have nothing yet would get all of the second copy.
    await writeFiles(second, {
      'compose.override.yaml': `services:
        db: { x-fleet: { placement: { hosts: [a] }, data: { snapshots: { every: 1h } } } }
        web: { x-fleet: { data: { snapshots: { every: 1h } } } }\n`,
    })
    await type(`cd ${second}; fleetctl secret import .env --stack other; fleetctl deploy --project-name other`)
    const hosts = (await appsOf('other')).map(({ hosts }) => hosts[0].name)
    expect(new Set(hosts)).toEqual(new Set(['a', 'b', 'c']))
    expect(await visit(await hostOf('other-nginx'), 'banana')).toEqual(answersAfter('banana'))
    if (!FULL) return
    expect(await reportOf(a)).toBe(answersAfter('apple').report)
    expect(containers()).toEqual(expect.arrayContaining(before))
    const probe =
      'for db in db db.other.stack.fleet; do nc -w 1 $db 5432 </dev/null 2>&1 && echo reached || echo blocked; done'
    expect(await type(`fleetctl run shop-web -- sh -c '${probe}'`)).toMatch(/^reached\n(.*\n)*blocked\n$/)
  })

  const deploySecond = () => `cd ${second}; fleetctl deploy --project-name other`

  test('restarts only the service that changes', async () => {
    const before = containers()
    edit(second, 'nginx/nginx.conf', 'listen 80;', 'listen 80;\n    location = /new { return 200 new; }')
    const plan = await type(`${deploySecond()} --dry-run`)
    expect(plan).toMatch(
      /^nginx: replace\n( {2}.*\n)* +~ nginx\/nginx.conf .*\n( {2}.*\n)*unchanged: db, job-queue, migrate, web, worker$/m,
    )
    await type(deploySecond())
    expect(await a.get(`http://${(await hostOf('other-nginx')).address}:8080/new`)).toBe('new')
    expect(before.filter(each => !containers().includes(each))).toEqual([expect.stringContaining('other-nginx')])
  })

  test('goes back without fleetctl if the last of three changes is broken, except for the database', async () => {
    const before = await releasesOf('other')
    const original = readFileSync(join(second, 'compose.yaml'))
    edit(second, 'compose.yaml', 'shm_size: 128mb', 'shm_size: 192mb')
    edit(second, 'compose.yaml', "--save ''", "--save '' --maxmemory 64mb")
    edit(second, 'compose.yaml', 'command: [work]', 'command: [sh, -c, exit 1]')
    const fleetctl = start(a, deploySecond())
    let output = ''
    fleetctl.stdout.on('data', piece => (output += piece))
    await expect.poll(() => output, { ...SOON, interval: 20 }).toMatch(/worker +waiting for db, job-queue/)
    process.kill(-fleetctl.pid!, 'SIGKILL')

    const endings = async () =>
      Object.fromEntries((await appsOf('other')).flatMap(({ app, rollout }) => (rollout ? [[app, rollout.phase]] : [])))
    await expect
      .poll(endings, { ...SOON, timeout: 240_000, interval: 1_000 })
      .toEqual({ 'other-job-queue': 'rolled-back', 'other-worker': 'rolled-back' })
    const { 'other-db': db, ...rest } = await releasesOf('other')
    expect(db).not.toBe(before['other-db'])
    expect(before).toMatchObject(rest)
    expect(await type('fleetctl status other')).toContain('other-worker failed in the same deploy')
    expect(await reportOf(await hostOf('other-nginx'))).toBe(answersAfter('banana').report)

    await type('fleetctl rollback other')
    expect(await releasesOf('other')).toEqual(before)
    writeFileSync(join(second, 'compose.yaml'), original)
  })

  test('a deployer key for one stack deploys it, and gets no power over the host or the other stack', async () => {
    const key = join(site.box.dir, 'ci.key')
    await type(
      `fleetctl key new --key ${key}; fleetctl policy edit --stacks other --groups web --add-deployer "$(fleetctl key show --key ${key})"`,
    )
    const attempt = async (setting: string, code: number) => {
      await writeFiles(second, { 'more.yaml': `services: { migrate: { ${setting} } }\n` })
      return type(`${deploySecond()} -f compose.yaml -f compose.override.yaml -f more.yaml`, { key, code })
    }
    for (const setting of [
      'devices: [/dev/zero]',
      'cap_add: [SYS_ADMIN]',
      'volumes: ["/etc:/host"]',
      'privileged: true',
      'network_mode: host',
    ].slice(FULL ? 0 : -2))
      expect(await attempt(setting, 5)).toMatch(/a deployer key may not/)
    if (!FULL) await type(`cd ${first}; fleetctl secret import .env --stack shop`)
    expect(await type(`cd ${second}; fleetctl deploy --project-name shop`, { key, code: 5 })).toContain(
      // If the stack is new, the deploy is already refused when it sets the first secret.
      FULL ? 'may only deploy stack other to web' : 'neither an operator nor a deployer of stack shop',
    )

    await attempt('environment: { STEP: "2" }', 0)
    expect(await reportOf(await hostOf('other-nginx'))).toContain('migrations: 2')
  })

  test('rollback --with-data undoes a migration in the database, and the uploads that two services share', async () => {
    const nginx = await hostOf('other-nginx')
    await a.get(`http://${nginx.address}:8080/api/upload?cherry`)
    await expect.poll(() => reportOf(nginx), SOON).toContain('orders: banana cherry')
    const output = await type('fleetctl rollback other --with-data', { key: join(site.box.dir, 'ci.key') })
    expect(output.match(/^other-\w+(?= on \w goes back to snapshot)/gm)!.sort()).toEqual(['other-db', 'other-web'])
    await expect.poll(() => reportOf(nginx), SOON).toContain('orders: banana\n')
    expect(await reportOf(nginx)).toMatch(/migrations: 1\n.*\nuploads: banana BANANA placeholder$/)
  })

  test('a deploy moves the database, and a move takes along the service that shares a volume', async () => {
    const nginx = await hostOf('other-nginx')
    const before = await reportOf(nginx)
    edit(second, 'compose.override.yaml', 'hosts: [a]', 'hosts: [b]')
    expect(await type(deploySecond())).toContain('other-db moves with its data from a to b')
    const next = (await hostOf('other-web')) === a ? c : a
    await type(`fleetctl move other-web --to ${next.name}`)
    await expect.poll(async () => [await hostOf('other-db'), await hostOf('other-worker')], SOON).toEqual([b, next])
    await expect.poll(() => reportOf(nginx), SOON).toBe(before)
    await expect.poll(() => a.get(`http://${nginx.address}:8080/api/upload?date`), SOON).toBe('queued')
    await expect.poll(() => reportOf(nginx), SOON).toMatch(/orders: banana date\nuploads: banana BANANA date DATE/)
  })

  test('undeploys a stack by its name, and leaves the other', async () => {
    await type('fleetctl undeploy other --purge')
    expect(containers().filter(each => each.includes('other-'))).toEqual([])
    if (FULL) expect(await reportOf(a)).toBe(answersAfter('apple').report)
  })
})
