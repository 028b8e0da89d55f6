import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { AlertKind } from '../../../protocol/index.ts'
import type { Receiver } from '../../daemon/alerts/receivers.ts'
import { CADDY, selfSigned } from '../../netns/domains/support.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'
import { lacks, MOUNTS } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { deploy, expectExit, PATIENT } from '../deploy/fleet.ts'
import { SOON } from '../placement/support.ts'
import { addReceiver, admittedFleet, changesAt, expectNoRepeats, untilChange } from './fleet.ts'

// Every kind of trouble that leaves the hosts up. It all begins at once and ends at once, since an alert takes its time.

const PASSWORD = 'correct-horse-battery'
const HOSTILE = '@everyone <!channel> <https://example.com|here> [here](https://example.com) **bold** & more'
const KINDS: readonly AlertKind[] = ['rollback', 'app-failing', 'job-failing', 'snapshot', 'certificate', 'disk']

describe.skipIf(lacks(...MOUNTS, 'restic', CADDY, 'openssl'))('alerts about apps', () => {
  let box: Sandbox
  let hosts: [Daemon, ...Daemon[]]
  let receivers: [Receiver, ...Receiver[]]
  let filtered: Receiver
  const at = (name: string): string => join(box.dir, name)
  const ctl = (...args: string[]) => hosts[0].ctl(...args)
  const deployApp = (name: string, file: object, ...flags: string[]) =>
    deploy(hosts[0], at(name), { name, group: 'web', placement: { hosts: ['n0'] }, ...file }, ...flags)
  /** A command that prints a secret and markup, and fails, while the file `broken` exists. */
  const unlessBroken = (): string =>
    `if [ -e ${at('broken')} ]; then echo "login $PASSWORD" '${HOSTILE}' >&2; exit 7; fi`
  const deployShop = (version: string, command: string) =>
    deployApp(
      'shop',
      { run: { command, secrets: ['PASSWORD'] }, rollout: { ...PATIENT, minHealthy: '2s' } },
      '--version',
      version,
    )
  const smallDisk = (): string => `/proc/${hosts[1]!.process.pid}/root${hosts[1]!.dir}`

  async function setCertificate(days: number): Promise<void> {
    const { certificate, key } = selfSigned(box.dir, `blog${days}`, 'DNS:blog.example.com', days)
    writeFileSync(at('both.pem'), [certificate, key].map(path => readFileSync(path, 'utf8')).join(''))
    expectExit(await ctl('secret', 'set', 'BLOG_TLS', '--group', 'web', '--from-file', at('both.pem')), 0)
  }

  beforeAll(async () => {
    box = await sandbox()
    const mount = `mount -t tmpfs -o size=100m,mode=700 tmpfs ${at('n1')} && exec "$@"`
    const handlers = [
      '--event-handler',
      `alert=cat >> ${at('handled')}`,
      '--event-handler',
      `user=cat >> ${at('user')}`,
    ]
    hosts = await admittedFleet(box, [
      { flags: [...handlers, '--dns', `127.0.0.1:${await freePort()}`] },
      { group: 'edge', within: ['unshare', '--mount', 'sh', '-c', mount, 'sh'] },
    ])
    const formats = ['json', 'slack', 'discord', 'ntfy'] as const
    receivers = (await Promise.all(formats.map(format => addReceiver(hosts[0], format)))) as typeof receivers
    filtered = await addReceiver(hosts[0], 'json', '--name', 'edge-team', '--group', 'edge')
  })
  afterAll(async () => {
    for (const receiver of [...receivers, filtered]) receiver.close()
    await box.close()
  })

  test('a test message reaches each target, and no output shows a URL', async () => {
    const results = [
      await ctl('notify', 'test'),
      await ctl('notify', 'list'),
      await ctl('secret', 'list', '--group', 'web'),
    ]
    for (const result of results) expectExit(result, 0)
    expect(results[1]!.stdout).toMatch(/^slack +slack +127\.0\.0\.1:\d+ +all +n\d, n\d +\d{4}/m)
    expect(results[2]!.stdout).toContain('has no secrets')
    for (const receiver of receivers) {
      expect(receiver.messages.map(({ text }) => text)).toEqual([expect.stringContaining('Test: fleetd can send')])
      expect(results.map(({ stdout, stderr }) => stdout + stderr).join('')).not.toContain(receiver.token)
    }
  })

  test('each kind of trouble is reported, with its cause', async () => {
    const [json] = receivers
    writeFileSync(at('password'), PASSWORD)
    expectExit(await ctl('secret', 'set', 'PASSWORD', '--group', 'web', '--from-file', at('password')), 0)
    await setCertificate(90)
    const [httpPort, httpsPort, port] = [await freePort(), await freePort(), await freePort()]
    const dns = /DNS is served on (127\.0\.0\.1:\d+)/.exec(hosts[0].log())![1]
    const ingress = { bind: '127.0.0.1', httpPort, httpsPort, dns }
    expectExit(await deployApp('ingress', { source: CADDY, run: { ingress } }), 0)
    const idle = { command: 'exec sleep 1000', secrets: ['PASSWORD'] }
    const deployed = await Promise.all([
      deployShop('v1', idle.command),
      deployApp('api', { run: { ...idle, checks: [{ exec: unlessBroken(), interval: '1s' }] } }),
      deployApp('db', {
        run: idle,
        jobs: { backup: { command: unlessBroken(), schedule: '0 3 1 1 *' } },
        data: { snapshots: { every: '10s' }, copies: 0, dump: `${unlessBroken()}; echo dump`, load: 'cat' },
      }),
      deployApp('blog', {
        run: {
          command: `exec busybox httpd -f -p 127.0.0.1:${port}`,
          services: { blog: { port } },
          domains: [{ name: 'blog.example.com', certificate: 'BLOG_TLS' }],
        },
      }),
    ])
    for (const result of deployed) expectExit(result, 0)
    expect(changesAt(json)).toEqual([])

    const began = Date.now()
    writeFileSync(at('broken'), '')
    writeFileSync(join(smallDisk(), 'ballast'), Buffer.alloc(96 << 20))
    await setCertificate(3)
    expectExit(await ctl('jobs', 'run', 'db', 'backup'), 7)
    expectExit(await deployShop('v2', unlessBroken()), 3)
    const [rollback, app, job, snapshot, certificate, disk] = await Promise.all(
      KINDS.map(kind => untilChange(json, { kind, status: 'firing' })),
    )
    console.log(
      changesAt(json)
        .map(({ kind, arrivedAt }) => `${kind} after ${arrivedAt - began} ms`)
        .join(', '),
    )
    const output = expect.stringContaining(`login [redacted] ${HOSTILE}`)
    expect(rollback).toMatchObject({ app: 'shop', summary: 'shop:v2 failed in web, and was rolled back', output })
    expect(app).toMatchObject({
      app: 'api',
      hosts: ['n0'],
      cause: expect.stringMatching(/^On n0: .*exit 7: login \[redacted\]/),
    })
    expect(job).toMatchObject({ app: 'db', job: 'backup', cause: expect.stringContaining('exit code 7'), output })
    expect(snapshot).toMatchObject({ app: 'db', cause: expect.stringMatching(/overdue.*login \[redacted\]/) })
    expect(certificate!.cause).toMatch(/its certificate expires at/)
    expect(disk).toMatchObject({ group: 'edge', hosts: ['n1'], cause: expect.stringMatching(/of 100 MiB left/) })
  })

  test('a failing job is a problem in status, doctor, the alerts and the metrics', async () => {
    const failed = 'job backup failed with exit code 7'
    expect((await ctl('status')).stdout).toContain(`db in web: ${failed}`)
    const doctor = await ctl('doctor')
    expectExit(doctor, 1)
    expect(doctor.stdout).toContain(`app db of group web: ${failed}`)
    expect(doctor.stdout).toContain('a disk of n1 is nearly full')
    expect((await ctl('alerts')).stdout).toContain('problem  job backup of db in web has failed')
    const { body } = await fetchFrom(hosts[0].socket, '/metrics')
    expect(body).toMatch(/^fleet_alerts\{.*kind="job-failing".*app="db".*\} 1$/m)
    expect(body).toMatch(/^fleet_alerts\{.*kind="rollback".*app="shop".*\} 1$/m)
  })

  test('each is reported again when it is over, although the receiver fails at first', async () => {
    const [json] = receivers
    json.fault = () => (json.refusals.length < 2 ? { status: 503 } : undefined)
    rmSync(at('broken'))
    rmSync(join(smallDisk(), 'ballast'))
    await setCertificate(90)
    expectExit(await ctl('jobs', 'run', 'db', 'backup'), 0)
    expectExit(await deployShop('v3', 'exec sleep 2000'), 0)
    for (const { id } of changesAt(json)) await untilChange(json, { id, status: 'resolved' })
    expect(
      changesAt(json)
        .map(({ kind }) => kind)
        .sort(),
    ).toEqual([...KINDS, ...KINDS].sort())
    expectNoRepeats(json)
    expect(json.messages.map(({ headers }) => headers['webhook-id'])).toContain(json.refusals[0]!.headers['webhook-id'])
    expect((await ctl('alerts')).stdout).toBe('no alert is open\n')
  })

  test('every target, the handler and the event stream got the same messages, as text and without the secret', async () => {
    const ids = receivers[0].messages.slice(1).map(({ headers }) => headers['webhook-id'])
    for (const { messages, refusals, format } of receivers.slice(1)) {
      await expect.poll(() => messages.slice(1).map(({ text }) => /message (\w+)$/.exec(text)![1]), SOON).toEqual(ids)
      expect(refusals, format).toEqual([])
      expect(messages.flatMap(({ mentions }) => mentions)).toEqual([])
      expect(messages.map(({ text }) => text).join('')).toContain(HOSTILE)
    }
    const handled = readFileSync(at('handled'), 'utf8')
    expect(
      handled
        .trim()
        .split('\n')
        .map(line => JSON.parse(line).id),
    ).toEqual(ids)
    expect(() => readFileSync(at('user'))).toThrow('ENOENT')
    const events = (await ctl('events', '--format', 'json')).stdout
      .trim()
      .split('\n')
      .map(line => JSON.parse(line))
      .map(({ name, payload }) => `${name} ${Buffer.from(payload, 'base64url')}`)
      .join('\n')
    for (const id of ids) expect(events).toMatch(new RegExp(`^_alert .*"${id}"`, 'm'))
    expect((await ctl('events')).stdout).toContain('resolved: ')
    const everything = [handled, events, ...receivers.flatMap(({ messages }) => messages.map(({ raw }) => raw))].join(
      '',
    )
    expect(everything).not.toContain(PASSWORD)
    for (const { token } of receivers) expect(everything + hosts.map(host => host.log()).join('')).not.toContain(token)
    expect(changesAt(filtered).map(({ kind }) => kind)).toEqual(['disk', 'disk'])
  })

  test('a removed target gets nothing, and one whose webhook was deleted fails its test', async () => {
    expectExit(await ctl('notify', 'remove', 'slack'), 0)
    expect((await ctl('notify', 'list')).stdout).not.toContain('slack')
    expect((await ctl('notify', 'test', 'slack')).stderr).toContain('there is no target of that name')
    receivers[2]!.isDeleted = true
    const result = await ctl('notify', 'test', 'discord')
    expectExit(result, 1)
    expect(result.stdout).toMatch(/^discord: n\d failed: it answered 404 \(Unknown Webhook\)$/m)
  })
})
