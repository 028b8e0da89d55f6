import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { stringify } from 'yaml'
import type { LedgerView } from '../../../protocol/index.ts'
import { BUILD_TIMEOUT_MS, buildRelease, V0_3 } from '../../compat/old-build.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { runFleetctl } from '../../support/fleetctl.ts'
import { membersAt } from '../../support/http.ts'
import { PATIENT, untilAlive, writeFiles } from '../deploy/fleet.ts'

vi.setConfig({ testTimeout: 500_000 })

const APPS = 64
const SOON = { timeout: 240_000, interval: 500 }

let box: Sandbox
let hosts: Daemon[]

beforeAll(() => buildRelease(V0_3), BUILD_TIMEOUT_MS)
beforeAll(async () => {
  box = await sandbox()
  hosts = await box.fleet(2, at => ({ group: at === 0 ? 'web' : 'other' }))
  await untilAlive(hosts[0]!, 2)
})
afterAll(() => box?.close())

function release(at: number, version: string, ...flags: string[]) {
  const name = `app${at}`
  const run = { command: 'exec sleep 3600', services: { [name]: { port: 30_000 + at, drain: '10ms' } } }
  const file = stringify({ name, group: 'web', source: '.', run, rollout: PATIENT })
  const directory = writeFiles(join(box.dir, name), { content: `${name} ${version}`, 'deploy.yaml': file })
  const connection = ['--api', `unix:${hosts[0]!.socket}`, '--key', box.operatorKey]
  return runFleetctl([...connection, 'deploy', directory, '--version', version, '--no-copy', ...flags], {
    env: { HOME: box.dir },
  })
}

/** How many healthy apps and services a member has, as another daemon sees it. */
async function seenBy(through: Daemon, name = 'n0') {
  const { status, layers, services } = (await membersAt(through)).find(each => each.name === name) ?? {}
  const passing = (list: readonly { health?: string | undefined }[] = []): number =>
    list.filter(({ health }) => health === 'passing').length
  return { status, apps: passing(layers), services: passing(services) }
}

const ALL = { status: 'alive', apps: APPS, services: APPS }

test('a host takes 64 apps with a service each', async () => {
  for (let at = 0; at < APPS; at++) expect(await release(at, 'v1', '--detach')).toMatchObject({ code: 0 })
})

test('they all become healthy, and another member sees them and can fetch the last image', async () => {
  await expect.poll(() => seenBy(hosts[1]!), SOON).toEqual(ALL)
  const { layers } = (await membersAt(hosts[1]!)).find(({ name }) => name === 'n0')!
  expect(await hosts[1]!.ctl('image', 'fetch', layers.at(-1)!.digest!)).toMatchObject({ code: 0 })
})

test('the apps survive a restart of the daemon', async () => {
  hosts[0] = await hosts[0]!.restart({ readySeconds: 90 })
  await expect.poll(() => seenBy(hosts[0]!), SOON).toEqual(ALL)
})

test('fleetd 0.3 joins, sees the host, reads its drain permit, and does not become a voter', async () => {
  const { token } = await hosts[0]!.json<{ token: string }>('invite', '--group', 'other')
  const old = await box.start({ name: 'old', group: 'other', join: [token], program: V0_3.fleetd })
  await expect.poll(() => seenBy(old), SOON).toMatchObject({ status: 'alive', services: 16 })
  expect(await release(APPS - 1, 'v2')).toMatchObject({ code: 0 })
  expect((await release(APPS, 'v1')).stderr).toContain('maximum of 16 layers (128 once fleetd is upgraded on old)')
  expect(await hosts[0]!.ctl('node', 'drain', 'n0', '--reason', 'new disk')).toMatchObject({ code: 0 })
  const { permits, voters } = await old.json<LedgerView>('ledger', 'show', 'web')
  expect(permits).toMatchObject([{ name: 'n0', kind: 'drain' }])
  expect(voters.map(({ name }) => name)).not.toContain('old')
  expect(old.log()).not.toMatch(/malformed|too large|over the limit|expected array/)
})
