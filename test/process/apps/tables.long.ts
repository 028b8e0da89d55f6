import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { stringify } from 'yaml'
import { type Daemon, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson, membersAt } from '../../support/http.ts'
import { openPty } from '../../support/pty.ts'
import { deploy, expectExit, PATIENT, webFleet, writeFiles } from '../deploy/fleet.ts'
import { POLL } from './support.ts'

// Tests fleetctl's tables for three hosts and five apps, while one app has a healthy canary.

const GROUP = 'production'
const APPS = ['storefront', 'checkout-api', 'search-indexer', 'email-worker', 'image-resizer']
const [OLD, NEW] = ['2.14.0-9f3c1', '2.15.0-b72e4']
const FIRST = 'ip-10-0-12-130'

let box: Sandbox
let host: Daemon
let last: Daemon

async function ctl(...args: string[]): Promise<string> {
  const result = await host.ctl(...args)
  expectExit(result, 0)
  return result.stdout
}

async function release(name: string, version: string, more: object): Promise<void> {
  const directory = writeFiles(join(box.dir, 'apps', name), { version })
  const file = { name, group: GROUP, run: { command: ['sleep', '3600'] }, ...more }
  const reason = 'Show the delivery date on the product page (ticket 4812)'
  expectExit(await deploy(host, directory, file, '--version', version, '--reason', reason, '--detach', '--no-copy'), 0)
}

const untilRollout = (app: string, status: object): Promise<void> =>
  vi.waitFor(async () => expect(await getJson(host, `/v1/rollouts/${GROUP}?app=${app}`)).toMatchObject(status), POLL)

async function startFleet() {
  writeFiles(box.dir, { 'promises.yaml': stringify({ promises: { 'nightly-backup': { ttl: '25h' } } }) })
  return webFleet(box, 3, at => ({
    name: `ip-10-0-12-13${at}`,
    group: GROUP,
    zone: `eu-central-1${'abc'[at]}`,
    services: { 'node-exporter': { port: 9100 } },
    flags: ['--config', join(box.dir, 'promises.yaml')],
  }))
}

beforeAll(async () => {
  box = await sandbox()
  ;[host, , last] = await startFleet()
  await ctl('secret', 'set', 'STRIPE_WEBHOOK_SECRET', '--group', GROUP, '--from-file', join(box.dir, 'promises.yaml'))
  const rollout = { ...PATIENT, strategy: 'at-once' }
  for (const app of APPS) await release(app, OLD, { rollout, ...(app === 'checkout-api' && { preDeploy: 'true' }) })
  for (const app of APPS) await untilRollout(app, { phase: 'done' })
  await release('storefront', NEW, { rollout: { ...PATIENT, strategy: 'canary', soak: '1h' } })
  await untilRollout('storefront', { ok: 1 })
  const passing = async (): Promise<unknown[]> =>
    (await membersAt(host)).flatMap(({ layers }) =>
      layers.filter(({ health, state }) => health === 'passing' && state !== 'verifying'),
    )
  await vi.waitFor(async () => expect(await passing()).toHaveLength(15), POLL)
})
afterAll(() => box?.close())

const tooWide = (text: string): string[] => text.split('\n').filter(line => line.length > 100)

test.each([
  ['members', 3],
  ['status', 5],
  ['ps', 15],
  ['services', 3],
  ['image list', 6],
  ['secret list', 1],
  ['jobs checkout-api', 1],
])('the output of %s fits 100 columns with one line per row', async (command, rows) => {
  const [text = ''] = (await ctl(...command.split(' '))).split('\n\n')
  expect(tooWide(text)).toEqual([])
  expect(text.match(/^\S/gm)).toHaveLength(1 + rows)
  expect(text).not.toMatch(/^ /m)
})

test.each([
  'rollout list',
  'rollout history',
  'rollout status',
  'ledger show',
  'divergence',
  'promises',
  'invites list',
  'audit list',
  `image peers storefront:${OLD}`,
])('the output of %s fits a terminal of 100 columns', async command => {
  const pty = openPty(`${FLEETCTL} --api unix:${host.socket} ${command}`, { columns: 100 })
  expect(await pty.ended()).toBe(0)
  expect(tooWide(pty.text().replaceAll('\r', ''))).toEqual([])
})

test('does not wrap a long table row when the output is piped', async () => {
  const text = await ctl('audit', 'list')
  expect(tooWide(text)).not.toEqual([])
  expect(
    text
      .trimEnd()
      .split('\n')
      .slice(1)
      .filter(line => !/^ *\d+ /.test(line)),
  ).toEqual([])
})

test("members --wide names each app and its version on the host's line", async () => {
  const [, row] = (await ctl('members', '--wide', '--name', FIRST)).split('\n')
  for (const app of APPS) expect(row).toContain(`${app}=2.1`)
})

test('status shows an updated host as healthy during a rollout', async () => {
  const text = await ctl('status', 'storefront')
  expect(text).toMatch(new RegExp(`^storefront +${GROUP} +${NEW} +1/3 +3/3 `, 'm'))
  expect(text).not.toContain('storefront on ')
})

test('members does not show the stale health of a failed host', async () => {
  last.kill('SIGKILL')
  await vi.waitFor(async () => expect(await ctl('members')).toMatch(/ failed .* unknown +-$/m), POLL)
})
