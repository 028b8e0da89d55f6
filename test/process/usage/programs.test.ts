// Two hosts, of which n1 has an unprivileged daemon and serves only its metrics over TCP. The tests run in order.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import type { AppUsage, UsageView } from '../../../protocol/index.ts'
import { alertRules, RULES_FILE } from '../../docs/metrics.ts'
import { type Daemon, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { fetchFrom, getJson } from '../../support/http.ts'
import { ability, lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { deploy, expectExit, IMPATIENT, webFleet, writeFiles } from '../deploy/fleet.ts'

const MIB = 1024 * 1024
const POLL = { timeout: 60_000, interval: 500 }
const TOKEN = 'feedc0de'.repeat(8)
const UNPRIVILEGED = ['unshare', '--user', '--map-user=1000', '--map-group=1000']

/** Runs each script that is written to the pipe `orders`. */
const SHOP = `cd "$FLEET_DATA"; mkfifo orders
while :; do . ./orders; done`
/** Uses a third of a second of processor time, however busy the machine is. */
const BURN = `perl -e '1 until (times)[0] + (times)[1] >= 0.33'`
const HOLD_32_MIB = `perl -e '$a = "x"; $a x= 32 << 20; sleep 3600'`

const NEEDS = ['perl', ability('user namespaces', `${UNPRIVILEGED.join(' ')} true`)]

describe.skipIf(lacks(...NEEDS))('what programs use', () => {
  let box: Sandbox
  let hosts: Daemon[]
  let port: number
  const tokenFile = () => join(box.dir, 'metrics.token')
  const release = (name: string, file: object) =>
    deploy(hosts[0]!, writeFiles(join(box.dir, name), { name }), { name, ...file })
  const usage = (query = '') => getJson<UsageView>(hosts[0]!, `/v1/usage?${query}`)
  const shopOn = async (at: number): Promise<AppUsage> =>
    (await usage('app=shop')).hosts.find(({ name }) => name === `n${at}`)!.apps[0]!
  const order = (at: number, script: string) => writeFileSync(join(hosts[at]!.dir, 'data/shop/orders'), script)
  const metrics = async (at: number) => (await fetchFrom(hosts[at]!.socket, '/metrics')).body

  beforeAll(async () => {
    box = await sandbox()
    port = await freePort()
    writeFileSync(tokenFile(), TOKEN, { mode: 0o600 })
    const scraped = {
      within: UNPRIVILEGED,
      flags: ['--api', `127.0.0.1:${port}`, '--metrics-token-file', tokenFile()],
    }
    hosts = await webFleet(box, 2, at => (at === 1 ? scraped : {}))
    expectExit(await release('shop', { run: { command: SHOP, resources: { memory: '256MiB' } } }), 0)
    const schedule = '*/15 * * * * *'
    const jobs = { good: { command: 'true', schedule }, bad: { command: 'exit 3', schedule } }
    expectExit(await release('blog', { run: { command: 'exec sleep 3600' }, jobs, preDeploy: 'true' }), 0)
  })
  afterAll(() => box?.close())

  test.each([0, 1])('counts the children of a program on n%i, also those that have ended', async at => {
    const before = await shopOn(at)
    expect(before).toMatchObject({ instances: 1, restarts: 0, memoryLimitBytes: 256 * MIB })
    expect(before.memoryBytes).toBeLessThan(16 * MIB)
    order(at, `${BURN}; ${BURN}; ${BURN}; ${HOLD_32_MIB} &`)
    await expect.poll(async () => (await shopOn(at)).memoryBytes, POLL).toBeGreaterThan(32 * MIB)
    const after = await shopOn(at)
    expect(after.memoryBytes).toBeLessThan(48 * MIB)
    expect(after.cpuSeconds - before.cpuSeconds).toBeGreaterThan(0.9)
    expect(after.cpuSeconds - before.cpuSeconds).toBeLessThan(1.6)
    expect(after.cpuCores).toBeGreaterThan(0)
    const other = (await usage('app=blog')).hosts[at]!.apps[0]!
    expect([other.app, other.cpuSeconds < 0.2, other.memoryBytes < 16 * MIB]).toEqual(['blog', true, true])
  })

  test('finds a process that has left its parent and its session', async () => {
    order(0, `setsid --fork ${HOLD_32_MIB}`)
    await expect.poll(async () => (await shopOn(0)).memoryBytes, POLL).toBeGreaterThan(64 * MIB)
  })

  test.each([0, 1])("measures an app's data on n%i, but not what its links lead to", async at => {
    order(at, 'ln -s /usr usr; ln -s ../.. daemon; head -c 3M /dev/urandom >rows')
    await expect.poll(async () => (await shopOn(at)).data?.bytes, POLL).toBeGreaterThanOrEqual(3 * MIB)
    expect((await shopOn(at)).data!.bytes).toBeLessThan(4 * MIB)
  })

  test('counts a crash as a restart, and keeps the processor time of earlier runs', async () => {
    const before = await shopOn(0)
    order(0, 'exit 1')
    await expect.poll(() => shopOn(0), POLL).toMatchObject({ restarts: 1, instances: 1 })
    expectExit(await hosts[0]!.ctl('restart', 'shop'), 0)
    const after = await shopOn(0)
    expect(after.restarts).toBe(1)
    expect(after.cpuSeconds).toBeGreaterThanOrEqual(before.cpuSeconds)
    expect(after.memoryBytes).toBeLessThan(16 * MIB)
    expect(await metrics(0)).toContain('fleet_app_restarts_total{group="web",app="shop"} 1\n')
  })

  test('top lists the apps and the disks', async () => {
    const { stdout } = await hosts[1]!.ctl('top')
    expect(stdout).toMatch(/^APP +GROUP +HOST +CPU +MEMORY +RESTARTS +DATA\nblog +web +n0 /)
    expect(stdout).toMatch(/^shop +web +n0 +[\d.]+% +[\d.]+ .iB \/ 256 MiB +1 +3\.0 MiB$/m)
    expect(stdout).toMatch(/\n\nHOST +GROUP +DISK +SIZE +FREE +USED\nn0 +web +\/\S* .*%\nn1 /)
    const { hosts: listed } = await hosts[0]!.json<UsageView>('top', 'blog')
    expect(listed.map(({ apps }) => apps.map(({ app }) => app))).toEqual([['blog'], ['blog']])
    const unknown = await hosts[0]!.ctl('top', 'shp')
    expect([unknown.code > 0, unknown.stderr]).toEqual([true, expect.stringContaining('deployed apps: blog, shop')])
    expect((await usage('stack=shop')).hosts).toEqual([])
  })

  test('the metrics name the app of a rollout that was rolled back, and of a failing job', async () => {
    expectExit(await release('shop', { run: { command: 'exit 1' }, rollout: IMPATIENT }), 3)
    for (const sample of [
      'fleet_app_rollout{group="web",app="shop",phase="rolled-back"} 1',
      'fleet_app_rollout{group="web",app="blog",phase="done"} 1',
      'fleet_alerts{kind="job-failing",severity="problem",group="web",app="blog"} 1',
      'fleet_app_healthy{group="web",app="shop"} 1',
      'fleet_job_failed{group="web",app="blog",job_name="bad"} 1',
      'fleet_job_failed{group="web",app="blog",job_name="good"} 0',
      'fleet_job_last_success_timestamp_seconds{group="web",app="blog",job_name="bad"} 0',
    ])
      await expect.poll(() => metrics(1), POLL).toContain(`${sample}\n`)
    const text = await metrics(1)
    const success = /^fleet_job_last_success_timestamp_seconds.*"good"} (.*)$/m.exec(text)![1]
    expect(Math.abs(Number(success) - Date.now() / 1000)).toBeLessThan(300)
    expect(text).not.toContain('preDeploy')
  })

  test('the metrics token opens nothing but the metrics', async () => {
    const ca = readFileSync(join(hosts[1]!.dir, 'api-cert.pem'))
    const statusOf = async (method: string, path: string, token?: string): Promise<number> => {
      const headers = { host: '127.0.0.1', ...(token && { authorization: `Bearer ${token}` }) }
      const asked = request({ host: '127.0.0.1', port, method, path, ca, headers, agent: false }).end()
      const [answer, socket = answer] = await once(asked, method === 'CONNECT' ? 'connect' : 'response')
      socket.destroy()
      return answer.statusCode
    }
    expect(await statusOf('GET', '/metrics', TOKEN)).toBe(200)
    expect([await statusOf('GET', '/metrics'), await statusOf('GET', '/metrics', `${TOKEN}0`)]).toEqual([401, 401])
    for (const route of [
      'GET /v1/usage',
      'GET /metrics/../v1/info',
      'POST /metrics',
      'POST /v1/leave',
      'CONNECT /v1/run/n1',
    ])
      expect(await statusOf(...(route.split(' ') as [string, string]), TOKEN), route).toBe(403)
    const { apiFingerprint } = await hosts[1]!.json<{ apiFingerprint: string }>('info')
    const remote = ['--api', `https://127.0.0.1:${port}`, '--api-fingerprint', apiFingerprint]
    expect((await fleetctl([...remote, '--api-token-file', tokenFile(), 'members'])).stderr).toContain(
      'only GET /metrics',
    )
    expect((await fleetctl([...remote, '--key', box.operatorKey, 'members'])).stderr).toContain('only GET /metrics')
  })

  test('the metrics token may not be the API token too', async () => {
    const flags = ['--api', '127.0.0.1:0', '--api-token-file', tokenFile(), '--metrics-token-file', tokenFile()]
    await expect(box.start({ name: 'slip', flags })).rejects.toThrow(/exited with 2.*holds the API's own token/s)
  })

  test.skipIf(lacks('prometheus'))(
    'Prometheus scrapes with that token, and the alert rules see the trouble',
    async () => {
      const manual = readFileSync(join(import.meta.dirname, '../../../docs/reference/metrics.md'), 'utf8')
      const config = /```yaml\n(rule_files:[^`]+)```/
        .exec(manual)![1]!
        .replace('/usr/share/fleetd/prometheus-rules.yml', RULES_FILE)
        .replace('/etc/prometheus/fleetd.token', tokenFile())
        .replace('/etc/prometheus/fleetd-cert.pem', join(hosts[1]!.dir, 'api-cert.pem'))
        .replace('192.0.2.10:7981', `127.0.0.1:${port}`)
      const global = stringify({ global: { scrape_interval: '2s', evaluation_interval: '2s' } })
      const directory = writeFiles(join(box.dir, 'prometheus'), { 'prometheus.yml': global + config })
      const web = `127.0.0.1:${await freePort()}`
      const prometheus = spawn(
        'prometheus',
        ['--config.file=prometheus.yml', '--storage.tsdb.path=data', `--web.listen-address=${web}`],
        {
          cwd: directory,
          stdio: 'ignore',
        },
      )
      onTestFinished(() => void prometheus.kill('SIGKILL'))
      const ask = async (path: string) => (await (await fetch(`http://${web}/api/v1/${path}`)).json()).data
      const alerts = async () => (await ask('alerts')).alerts.map(({ annotations }) => annotations.summary)
      await expect
        .poll(alerts, POLL)
        .toEqual(expect.arrayContaining(['The newest rollout of shop is rolled-back', 'Job bad of blog has failed']))
      const served = Object.keys(await ask('metadata'))
      expect(alertRules().flatMap(({ metrics }) => metrics.filter(name => !served.includes(name)))).toEqual([])
    },
  )

  test('keeps a point for each minute', async () => {
    const history = async () => (await usage('app=blog&history=true')).hosts[1]!.apps[0]!.history!
    await expect.poll(async () => (await history()).length, { timeout: 100_000, interval: 2_000 }).toBeGreaterThan(0)
    const [point] = await history()
    expect([point!.at % 60_000, point!.memoryBytes > 0]).toEqual([0, true])
    expect((await usage('app=blog')).hosts[1]!.apps[0]!.history).toBeUndefined()
  })

  test('a restarted daemon does not count again what an adopted program has used', async () => {
    const before = await shopOn(0)
    order(0, `${BURN}; setsid --fork perl -e '$a = "x"; $a x= 32 << 20; 1 until (times)[0] >= 0.33; sleep 3600'`)
    await expect.poll(async () => (await shopOn(0)).cpuSeconds, POLL).toBeGreaterThan(before.cpuSeconds + 0.64)
    hosts[0] = await hosts[0]!.restart()
    await expect.poll(async () => (await shopOn(0)).memoryBytes, POLL).toBeGreaterThan(32 * MIB)
    expect((await shopOn(0)).cpuSeconds).toBeLessThan(0.2)
    order(0, BURN)
    await expect.poll(async () => (await shopOn(0)).cpuSeconds, POLL).toBeGreaterThan(0.3)
  })

  test('names a host that gives no figures', async () => {
    await expect.poll(async () => (await usage()).missing, POLL).toEqual([])
    hosts[1]!.kill('SIGSTOP')
    expect((await usage()).missing).toMatchObject([{ name: 'n1', why: 'silent' }])
    await expect.poll(async () => (await usage()).missing, POLL).toMatchObject([{ name: 'n1', why: 'down' }])
    const { code, stdout, stderr } = await hosts[0]!.ctl('top')
    expect([code, stderr]).toEqual([0, expect.stringContaining('no figures from n1: not alive')])
    expect(stdout).toMatch(/^shop +web +n0 /m)
  })
})
