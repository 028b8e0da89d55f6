import { randomBytes } from 'node:crypto'
import { chmodSync, readFileSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { bundleDaemon } from '../../../build.mjs'
import { type CtlResult, type Daemon, FLEETD, type Sandbox, sandbox } from '../../support/daemons.ts'
import { FULL } from '../../support/full.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'
import {
  addressOf,
  bodyAt,
  deploy,
  expectExit,
  httpCheck,
  LONG_ENOUGH_TO_FAIL,
  untilAlive,
  writeFiles,
} from './fleet.ts'
import { apiAnswers, filesOf, heldByStrangers, type Places, placesWith, processList } from './secret-search.ts'

// These tests share one fleet and run in order. The app runs on the hosts tagged role=app.

const VALUES = ['first', 'second'].map(name => `${name}-${randomBytes(12).toString('hex')}`) as [string, string]
const SERVER = `
const { GREETING, TOKEN, PORT, FLEET_ADDRESS } = process.env
if (GREETING === 'broken') {
  console.error('cannot log in with', TOKEN, JSON.stringify({ TOKEN }), btoa('shop:' + TOKEN))
  process.exit(1)
}
require('node:http')
  .createServer(({ url }, response) => response.end(url === '/pid' ? String(process.pid) : GREETING + ' ' + TOKEN))
  .listen(PORT, FLEET_ADDRESS)
`

let box: Sandbox
let port: number
let founder: Daemon
let invited: Daemon
/** A host in group db, outside the app's group. The tests deploy through its API. */
let outsider: Daemon
/** A host that claims to be in group web, although its invite is not bound to that group. */
let claimer: Daemon
let late: Daemon
const printed: CtlResult[] = []

const invite = async (through: Daemon, ...flags: string[]): Promise<string[]> => [
  (await through.json<{ token: string }>('invite', ...flags)).token,
]
const appHost = async (index: number) => ({
  listen: [`${addressOf(index)}:${await freePort()}`],
  flags: ['--tag', 'role=app'],
})

async function run(command: Promise<CtlResult>, code = 0): Promise<CtlResult> {
  const result = await command
  printed.push(result)
  expectExit(result, code)
  return result
}

function setToken(through: Daemon, value: string): Promise<CtlResult> {
  const file = join(writeFiles(join(box.dir, 'input'), { token: `${value}\n` }), 'token')
  return run(through.ctl('secret', 'set', 'TOKEN', '--group', 'web', '--from-file', file))
}

const release = (greeting: string, rollout = { minHealthy: '300ms', deadline: '60s' }) =>
  deploy(outsider, writeFiles(join(box.dir, 'shop'), { 'server.cjs': SERVER }), {
    name: 'shop',
    group: 'web',
    run: {
      command: [process.execPath, 'server.cjs'],
      env: { GREETING: greeting, PORT: port },
      secrets: ['TOKEN'],
      checks: [httpCheck(port)],
    },
    rollout: { ...rollout, select: { role: 'app' } },
  })

const answers = (): Promise<string[]> => Promise.all([0, 1].map(index => bodyAt(index, port)))
const both = (answer: string): string[] => [answer, answer]

beforeAll(async () => {
  box = await sandbox()
  port = await freePort()
  founder = await box.start({ name: 'founder', init: true, group: 'web', ...(await appHost(0)) })
  ;[invited, outsider, claimer] = await Promise.all([
    box.start({ name: 'invited', join: await invite(founder, '--group', 'web'), ...(await appHost(1)) }),
    box.start({ name: 'outsider', join: await invite(founder, '--group', 'db') }),
    box.start({ name: 'claimer', join: await invite(founder), group: 'web' }),
  ])
  for (const daemon of [outsider, founder]) await untilAlive(daemon, 4)
})
afterAll(() => box.close())

test('rejects a release until its secret is set, then passes the secret to the app', async () => {
  expect((await run(release('hello'), 1)).stderr).toContain('group web has no secret TOKEN')
  const { stdout } = await setToken(outsider, VALUES[0])
  expect(stdout).toContain('stored on founder, invited\n')
  expect(stdout).toMatch(/withheld from claimer .*--allow-host claimer/)
  await run(release('hello'))
  expect(await answers()).toEqual(both(`hello ${VALUES[0]}`))
})

test.runIf(FULL)('a change that affects only environment variables can be rolled out and rolled back', async () => {
  await run(release('hi'))
  expect(await answers()).toEqual(both(`hi ${VALUES[0]}`))
  await run(outsider.ctl('rollback', 'shop'))
  expect(await answers()).toEqual(both(`hello ${VALUES[0]}`))
})

test('a new secret value rolls out and rolls back', async () => {
  await setToken(claimer, VALUES[1])
  await run(release('hello'))
  expect(await answers()).toEqual(both(`hello ${VALUES[1]}`))
  await run(outsider.ctl('rollback', 'shop'))
  expect(await answers()).toEqual(both(`hello ${VALUES[0]}`))
})

test('a secret that the current release uses cannot be removed', async () => {
  const { stderr } = await run(outsider.ctl('secret', 'rm', 'TOKEN', '--group', 'web'), 6)
  expect(stderr).toContain('used by the current release of shop')
})

test('leaks no secret value, even after a broken release prints one', async () => {
  expect((await run(release('broken', LONG_ENOUGH_TO_FAIL), 3)).stderr).toContain('cannot log in with [redacted]')
  await eventually('the old release', async () => (await answers()).every(each => each === `hello ${VALUES[0]}`))
  const digests = await eventually('evidence of the failure', async () => {
    const { evidence } = await founder.json<{ evidence: { digest: string }[] }>('evidence', 'list')
    return evidence.length > 0 && evidence.map(({ digest }) => digest)
  })
  const images = (await founder.json<{ images: { digest: string }[] }>('image', 'list')).images.map(each => each.digest)
  const bundle = join(box.dir, 'shop.bundle')
  const { apps } = await founder.json<{ apps: { target: { digest: string } }[] }>('status', 'shop')
  await run(founder.ctl('image', 'export', apps[0]!.target.digest, '--output', bundle))
  expect((await run(outsider.ctl('logs', 'shop'))).stdout).toContain('cannot log in with [redacted]')
  const params = { group: ['web'], name: ['TOKEN'], node: ['founder'], ref: images, digest: [...digests, ...images] }

  const places: Places = new Map([...processList(), ['bundle', readFileSync(bundle)]])
  for (const daemon of [founder, invited, outsider, claimer]) {
    for (const place of [...filesOf(daemon), ...(await apiAnswers(daemon, params))]) places.set(...place)
    places.set(`${daemon.name} log`, daemon.log())
  }
  places.set('fleetctl', JSON.stringify(printed))
  expect(placesWith(['cannot log in with [redacted]'], places)).toContain(`outsider /v1/evidence/${digests[0]}`)
  expect(placesWith(['secret TOKEN of group web was set'], places)).toContain('invited /v1/audit')

  const found = placesWith(VALUES, places)
  const stored = found.filter(place => /^(founder|invited)\/secrets\//.test(place))
  expect(stored).toHaveLength(4)
  const isProgramOutput = (place: string): boolean => /^(founder|invited)\/layers\/shop\/[^/]*log[^/]*$/.test(place)
  expect(found.filter(place => !stored.includes(place) && !isProgramOutput(place))).toEqual([])
  expect(heldByStrangers(VALUES, [outsider, claimer])).toEqual([])
})

test('drift evidence omits a file that contains a secret', async () => {
  const slot = realpathSync(`/proc/${await bodyAt(1, port, '/pid')}/cwd`)
  chmodSync(slot, 0o755)
  writeFiles(slot, { 'generated.conf': `token = ${VALUES[0]}` })
  await invited.ctl('drift', '--scan')
  const { digest } = await eventually('evidence of the drift', async () => {
    const { evidence } = await outsider.json<{ evidence: { digest: string; cause: string }[] }>('evidence', 'list')
    return evidence.find(({ cause }) => cause === 'marked')
  })
  const places = await apiAnswers(outsider, { digest: [digest] })
  expect(placesWith(['generated.conf'], places)).toContain(`outsider /v1/evidence/${digest}`)
  expect(placesWith(VALUES, places)).toEqual([])
  await eventually('the repair', async () => realpathSync(`/proc/${await bodyAt(1, port, '/pid')}/cwd`) !== slot)
})

test('a new host gets the release and all secret versions without operator action', async () => {
  late = await box.start({ name: 'late', join: await invite(founder, '--group', 'web'), ...(await appHost(2)) })
  await eventually('the new host to serve', async () => (await bodyAt(2, port)) === `hello ${VALUES[0]}`, {
    seconds: 90,
  })
  await eventually('the newer version', () => placesWith([VALUES[1]], filesOf(late)).length > 0)
  expect(heldByStrangers(VALUES, [outsider, claimer])).toEqual([])
})

test('a host starts the program with its secret while no peer is reachable', async () => {
  for (const daemon of [founder, invited, outsider, claimer, late]) {
    daemon.kill('SIGKILL')
    await daemon.exited()
  }
  // Kill the program too, to simulate a power cut. Killing only the daemon leaves the program running.
  process.kill(Number(await bodyAt(1, port, '/pid')), 'SIGKILL')
  await eventually('the program to end', () => bodyAt(1, port).then(() => false, Boolean))
  await invited.restart()
  await eventually('the program to serve', async () => (await bodyAt(1, port)) === `hello ${VALUES[0]}`)
})

test.runIf(FULL)(
  'the leak check in these tests catches a faulty daemon that sends secrets to an unverified member',
  async () => {
    const program = join(dirname(FLEETD), 'test/trusting/fleetd.js')
    await bundleDaemon(program, { 'daemon/host/secrets/admission.ts': 'test/process/deploy/trusting-admission.ts' })
    const faulty = await sandbox()
    try {
      const [holder, stranger] = (await faulty.fleet(2, () => ({ group: 'web', program }))) as [Daemon, Daemon]
      await untilAlive(holder, 2)
      await setToken(holder, VALUES[0])
      expect(heldByStrangers(VALUES, [stranger])).toEqual([expect.stringMatching(/^n1\/secrets\//)])
    } finally {
      await faulty.close()
    }
  },
)
