import { once } from 'node:events'
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createServer, request as forward } from 'node:http'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AppView } from '../../../protocol/index.ts'
import { type Daemon, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { getJson } from '../../support/http.ts'
import { lacks } from '../../support/needs.ts'
import { POLL } from '../apps/support.ts'
import { dataOf, processesOf } from '../data/support.ts'
import { expectExit, PATIENT, untilAlive } from './fleet.ts'
import { outputOf, programApp, refusalOf } from './stack-support.ts'

// The tests follow the same apps, in order. fleetctl talks to a daemon outside their group.
let box: Sandbox
let [entry, host] = [] as Daemon[]
let printed = ''
beforeAll(async () => {
  box = await sandbox()
  entry = await box.start({ name: 'entry', init: true, group: 'office' })
  const { token } = await entry.json<{ token: string }>('invite', '--group', 'web')
  host = await box.start({ name: 'web1', join: [token], group: 'web' })
  await untilAlive(entry, 2)
})
afterAll(() => box?.close())

async function ctl(...args: string[]) {
  const result = await entry.ctl(...args)
  printed += result.stdout + result.stderr
  return result
}
const succeeds = (...args: string[]) => outputOf(ctl(...args))
const view = async (app: string) => (await getJson<{ apps: AppView[] }>(entry, `/v1/apps?app=${app}`)).apps[0]!
const file = (text: string): string => {
  writeFileSync(join(box.dir, 'value'), text)
  return join(box.dir, 'value')
}
const set = (name: string, value: string) =>
  succeeds('secret', 'set', name, '--group', 'web', '--from-file', file(value))
const valueIn = (app: string): string => readFileSync(dataOf(host, app, 'value'), 'utf8').trim()

const RECORD = 'test "$TOKEN" != value-bad || exit 1; echo "$TOKEN" >"$FLEET_DATA/value"; exec sleep 600'
const write = (name: string, run: object, more: object = {}) =>
  programApp(() => box.dir)(
    undefined,
    name,
    { command: RECORD, ...run },
    { group: 'web', rollout: { ...PATIENT, minHealthy: '1s' }, ...more },
  )

/** Deploys a program that records its TOKEN, and deletes its source. */
async function deployOnce(...args: Parameters<typeof write>): Promise<void> {
  const directory = write(...args)
  await succeeds('deploy', directory)
  rmSync(directory, { recursive: true })
}

const MAIL = [{ secrets: ['TOKEN'] }, { preDeploy: 'echo ran >>"$FLEET_DATA/migrations"' }] as const

test('secret set, restart and status name the apps that have an old value', async () => {
  expect(await set('TOKEN', 'value-one')).not.toContain('old value')
  await deployOnce('mail', ...MAIL)
  await deployOnce('web', { env: { TOKEN: '${secret:TOKEN}' } }, { interpolate: true })
  expect((await view('mail')).outdatedSecrets).toBeUndefined()

  expect(await set('TOKEN', 'value-two')).toContain(
    'mail, web still have an old value; to apply the new one, run:\n  fleetctl secret apply TOKEN --group web\n',
  )
  expect(await succeeds('status')).toMatch(/mail.*old value of TOKEN.*fleetctl secret apply mail --group web/s)
  const restarted = await ctl('restart', 'mail')
  expect(restarted).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('mail keeps its old value of TOKEN'),
  })
  expect(valueIn('mail')).toBe('value-one')
})

test('secret apply gives one app the new value without its source or preDeploy, and rollback takes it back', async () => {
  await succeeds('secret', 'apply', 'mail')
  expect(['mail', 'web'].map(valueIn)).toEqual(['value-two', 'value-one'])
  expect(readFileSync(dataOf(host, 'mail', 'migrations'), 'utf8')).toBe('ran\n')
  expect((await view('mail')).outdatedSecrets).toBeUndefined()
  expect(await succeeds('deploy', write('mail', ...MAIL))).toContain('nothing to do')

  await succeeds('rollback', 'mail')
  expect(valueIn('mail')).toBe('value-one')
  expect((await view('mail')).outdatedSecrets).toEqual(['TOKEN'])
})

test("a secret's name applies it to every app that uses it", async () => {
  expect(await succeeds('secret', 'apply', 'TOKEN', '--group', 'web', '--dry-run')).toContain(
    'would give web the new value of TOKEN',
  )
  await succeeds('secret', 'apply', 'TOKEN', '--group', 'web')
  expect(['mail', 'web'].map(valueIn)).toEqual(['value-two', 'value-two'])
  expect(await succeeds('secret', 'apply', '--all', '--group', 'web')).toContain('nothing to do')
})

test('a value that breaks an app is rolled back, and the other apps are left alone', async () => {
  expect(await succeeds('secret', 'import', file('TOKEN=value-bad\n'), '--group', 'web')).toContain(
    'mail, web still have an old value',
  )
  const failed = await ctl('secret', 'apply', '--all', '--group', 'web')
  expectExit(failed, 3)
  expect(failed.stderr).toContain('left with their old values: web')
  expect(processesOf(host, 'mail')).not.toEqual([])
  expect(valueIn('mail')).toBe('value-two')
})

test.runIf(FULL)('a stopped app takes a new value without starting', async () => {
  await succeeds('stop', 'mail')
  await set('TOKEN', 'value-three')
  expect(await succeeds('secret', 'apply', 'mail')).toContain('mail is stopped')
  expect(processesOf(host, 'mail')).toEqual([])
  await succeeds('start', 'mail')
  expect(valueIn('mail')).toBe('value-three')
  await succeeds('rollback', 'mail')
  expect(valueIn('mail')).toBe('value-two')
})

test.each([
  [[], /name an app, a stack or a secret/],
  [['mail', '--all'], /name an app, a stack or a secret/],
  [['value-two'], /no app, stack or secret has that name/],
  [['TOKNE'], /no app, stack or secret has that name/],
])('secret apply refuses %j', async (args, message) => {
  expect(await refusalOf(ctl('secret', 'apply', ...args, '--group', 'web'))).toMatch(message)
})

test.skipIf(!FULL || lacks('root'))(
  "a deployer's app keeps its limits when an operator stops it or applies a secret",
  async () => {
    const key = join(box.dir, 'ci.key')
    const asDeployer = (...args: string[]) => fleetctl(['--api', `unix:${entry.socket}`, '--key', key, ...args])
    const { publicKey } = JSON.parse(await outputOf(fleetctl(['--format', 'json', '--key', key, 'key', 'new'])))
    await succeeds(
      'policy',
      'edit',
      '--add-deployer',
      publicKey,
      '--apps',
      'ci',
      '--groups',
      'web',
      '--secrets',
      'TOKEN',
    )
    await expect.poll(async () => (await host.ctl('policy', 'show')).stdout, POLL).toContain(publicKey)
    await set('TOKEN', 'value-good')
    await outputOf(asDeployer('deploy', write('ci', { secrets: ['TOKEN'], user: 'daemon' })))
    const uid = () => statSync(`/proc/${processesOf(host, 'ci').at(-1)}`).uid
    const own = uid()
    expect(own).toBeGreaterThan(1000)

    await set('TOKEN', 'value-four')
    await succeeds('secret', 'apply', 'ci')
    expect([valueIn('ci'), uid()]).toEqual(['value-four', own])
    await succeeds('stop', 'ci')
    expect(await outputOf(asDeployer('run', 'ci', '--', 'id', '-u'))).toBe(`${own}\n`)

    await set('TOKEN', 'value-five')
    await outputOf(asDeployer('secret', 'apply', 'ci'))
    await outputOf(asDeployer('start', 'ci'))
    expect([valueIn('ci'), uid()]).toEqual(['value-five', own])
    await outputOf(asDeployer('stop', 'ci'))
    for (const command of [['stop'], ['secret', 'apply']])
      expect(await refusalOf(asDeployer(...command, 'mail'))).toContain('may only deploy ci to web')

    await succeeds('policy', 'edit', '--remove-deployer', publicKey)
    await set('TOKEN', 'value-after-the-key')
    expect(await refusalOf(ctl('secret', 'apply', 'ci'))).toContain('the deployer key that chose its program may not')
  },
)

test.runIf(FULL)('secret set succeeds although it cannot tell which apps use the secret', async () => {
  const proxy = createServer((request, response) => {
    if (request.url!.startsWith('/v1/apps')) return void response.writeHead(500).end()
    const { url: path, method, headers } = request
    request.pipe(
      forward({ socketPath: entry.socket, path, method, headers }, answer =>
        answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
      ),
    )
  })
  const socket = join(box.dir, 'proxy.sock')
  await once(proxy.listen(socket), 'listening')
  const args = ['secret', 'set', 'TOKEN', '--group', 'web', '--from-file', file('value-six')]
  const result = await fleetctl(['--api', `unix:${socket}`, '--key', box.operatorKey, ...args]).finally(() =>
    proxy.close(),
  )
  expect(result).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('stored on web1'),
    stderr: expect.stringContaining('cannot tell which apps have an old value'),
  })
})

test('no command has printed a value', () => {
  expect(printed).toContain('TOKEN')
  expect(printed).not.toContain('value-')
})
