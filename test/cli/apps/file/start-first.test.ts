import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { stringify } from 'yaml'
import { readDeployFile } from '../../../../cli/apps/file/file.ts'
import { runSettingsOf } from '../../../../protocol/index.ts'

const PORT = '${FLEET_PORT}'
const CHECKED = { checks: [{ http: `http://127.0.0.1:${PORT}/` }], services: { web: { port: PORT } } }

function read(run: object, order?: string, more = {}) {
  const directory = mkdtempSync(join(tmpdir(), 'start-first-'))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const file = { name: 'shop', source: '.', run: { command: './serve', ...run }, rollout: { order }, ...more }
  writeFileSync(join(directory, 'deploy.yaml'), stringify(file))
  return readDeployFile(directory)
}

test('stores the order and the use of FLEET_PORT in the release, where a host can read them', async () => {
  const { written } = await read({ ...CHECKED, checks: [{ tcp: PORT }] }, 'Start-First')
  expect(runSettingsOf({ run: written } as never)).toMatchObject({
    order: 'start-first',
    usesFleetPort: true,
    checks: [{ tcp: `127.0.0.1:${PORT}` }],
    services: { web: { port: PORT } },
  })
})

test.each([
  [{ command: 'serve --port $FLEET_PORT' }, {}],
  [{ env: { PORT } }, {}],
  [{ env: [`PORT=${PORT}`] }, {}],
  [{ env: { PORT: '$FLEET_PORT' }, services: { web: { port: '$PORT' } } }, { interpolate: true }],
  [{}, { preDeploy: 'check $FLEET_PORT' }],
])('asks the host for a port if the settings are %j', async (run, more) => {
  expect((await read(run, undefined, more)).written.usesFleetPort).toBe(true)
})

test.each([
  [{}],
  [{ services: { web: { port: '8080' } } }],
  [{ command: 'serve $FLEET_PORTAL' }],
  [{ command: 'serve $FLEET_PORT', env: { FLEET_PORT: 80 } }],
  [{ command: 'serve $FLEET_PORT', secrets: ['FLEET_PORT'] }],
])('leaves the new keys out of a release that older hosts can run: %j', async run => {
  expect(Object.keys((await read(run, 'stop-first')).written).filter(key => /order|Port/.test(key))).toEqual([])
})

test.each([
  [{ ...CHECKED, services: { web: { port: 8080 } } }, /:\d+: run.services.web.port: .* a port of its own/],
  [{ ...CHECKED, ports: ['8080:80'] }, /run.ports.0: .* only one could publish this port/],
  [{ ...CHECKED, ports: [{ target: 80, published: 8080 }] }, /run.ports.0: .* only one could publish/],
  [{ checks: [{ http: 'http://localhost:8080/' }] }, /run.checks.0: .* the old one would answer this check/],
  [{ checks: [{ tcp: 8080 }] }, /run.checks.0: .* the old one would answer/],
  [{ checks: [{ http: 'http://${FLEET_ADDRESS}/up' }] }, /run.checks.0: .* the old one would answer/],
  [{ services: { web: { port: PORT, checks: [{ tcp: 8080 }] } } }, /run.services.web.checks.0: .* the old one would/],
  [{ services: CHECKED.services }, /run.services: .* a check must tell when/],
  [{ ...CHECKED, env: { FLEET_PORT: 80 } }, /run.env.FLEET_PORT: the host chooses/],
  [{ ...CHECKED, order: 'start-first' }, /run.order/],
])('refuses to start first with %j', async (run, message) => {
  await expect(read(run, 'start-first')).rejects.toThrow(message)
})

test.each([
  [{}],
  [{ checks: [{ tcp: 'db.example.com:5432' }, { exec: 'true' }] }],
  [{ ...CHECKED, checks: [...CHECKED.checks, { tcp: 5432 }] }],
  [{ ...CHECKED, ports: [`${PORT}:80`, `127.0.0.1:${PORT}:80/udp`, '9090', '127.0.0.1::9091'] }],
  [{ services: { web: { port: PORT, checks: [{ tcp: PORT }] } } }],
])('starts first with %j', async run => {
  expect((await read(run, 'start-first')).written.order).toBe('start-first')
})
