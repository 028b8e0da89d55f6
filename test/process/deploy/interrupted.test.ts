import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createServer, request } from 'node:http'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { createContext } from '../../../cli/context.ts'
import { submitPlan } from '../../../cli/rollouts/approval.ts'
import { signOrder } from '../../../cli/rollouts/order.ts'
import { signerOf } from '../../../cli/trust/signer.ts'
import {
  millis,
  type Order,
  PLAN,
  type Plan,
  type PolicyView,
  type RolloutHistory,
  sign,
} from '../../../protocol/index.ts'
import { type Daemon, fleetctl, type Sandbox, sandbox } from '../../support/daemons.ts'
import { getJson } from '../../support/http.ts'
import { deployOf, POLL, running } from '../apps/support.ts'
import { expectExit, untilAlive } from './fleet.ts'

// The group's only host is a device. `shore` is its voter, and `office` has to forward what it is asked to write.

let box: Sandbox
let shore: Daemon
let office: Daemon
let device: Daemon

beforeAll(async () => {
  box = await sandbox()
  shore = await box.start({ name: 'shore', group: 'shore', init: true })
  const { token } = await shore.json<{ token: string }>('invite')
  office = await box.start({ name: 'office', group: 'office', join: [token] })
  device = await box.start({ name: 'device', group: 'web', class: 'intermittent', join: [token] })
  await Promise.all([shore, office].map(daemon => untilAlive(daemon, 3)))
})
afterAll(() => box?.close())

async function historyOf(app: string): Promise<string[]> {
  const { generations } = await getJson<RolloutHistory>(shore, `/v1/rollouts/web/history?app=${app}`)
  return generations.filter(({ layer }) => layer === app).map(({ image, phase }) => `${image.version} ${phase}`)
}

const CHANGES = ['/v1/orders', '/v1/rollouts', '/v1/policy']

/** Runs fleetctl through a proxy that goes away once it has passed on the first change. */
async function cutOff(daemon: Daemon, ...args: string[]): Promise<void> {
  const proxy = createServer(async (asked, reply) => {
    const body = await buffer(asked)
    const { method, url: path, headers } = asked
    const passed = request({ socketPath: daemon.socket, method, path, headers, agent: false })
    passed.on('error', () => reply.destroy()).end(body)
    passed.once('response', answer => {
      if (method === 'POST' && CHANGES.includes(path!)) proxy.close().closeAllConnections()
      else answer.pipe(reply.writeHead(answer.statusCode!, answer.headers))
    })
  })
  const socket = join(box.dir, 'proxy.sock')
  await once(proxy.listen(socket), 'listening')
  const { stderr } = await fleetctl(['--api', `unix:${socket}`, '--key', box.operatorKey, ...args])
  expect(proxy.listening, stderr).toBe(false)
}

test('a rollback that replaces a repeated rollout goes ahead if fleetctl is cut off', async () => {
  for (const version of ['v1', 'v2']) expectExit(await shore.ctl(...deployOf(box, 'radio', version)), 0)
  const again = [
    '--group',
    'web',
    '--layer',
    'radio',
    '--image',
    'radio:v2',
    '--min-healthy',
    '200ms',
    '--analysis',
    '1h',
    '--detach',
  ]
  expectExit(await shore.ctl('rollout', 'start', ...again), 0)
  await cutOff(shore, 'rollback', 'radio')
  expect((await historyOf('radio')).slice(0, 2)).toEqual([expect.stringMatching(/^radio:v1/), 'radio:v2 aborted'])
  await expect.poll(() => running([device], 'radio'), POLL).toEqual(['v1'])
})

test('a command that follows a superseded rollout sees it aborted, and exits with 1', async () => {
  for (const version of ['v1', 'v2']) expectExit(await shore.ctl(...deployOf(box, 'sonar', version)), 0)
  const again = ['--layer', 'sonar', '--image', 'sonar:v2', '--min-healthy', '200ms', '--analysis', '1h']
  const following = office.ctl('rollout', 'start', '--group', 'web', ...again)
  await following.prints('soaking')
  expectExit(await shore.ctl('rollback', 'sonar'), 0)
  const result = await following
  expectExit(result, 1)
  expect(result.stderr).toContain('is aborted')
})

test('a deploy that follows a failed first rollout goes ahead if fleetctl is cut off', async () => {
  expectExit(await shore.ctl(...deployOf(box, 'log', 'v1', { script: 'exit 1', rollout: { deadline: '2s' } })), 1)
  // Unlike a deploy's plan, this one pauses when it fails.
  const again = ['--layer', 'log', '--image', 'log:v1', '--min-healthy', '200ms', '--deadline', '2s', '--force']
  await shore.ctl('rollout', 'start', '--group', 'web', ...again)
  expect((await historyOf('log'))[0]).toBe('log:v1 paused')
  await cutOff(shore, ...deployOf(box, 'log', 'v2'))
  expect((await historyOf('log')).slice(0, 2)).toEqual([expect.stringMatching(/^log:v2/), 'log:v1 aborted'])
  await expect.poll(() => historyOf('log'), POLL).toContain('log:v2 done')
})

test('a deploy that supersedes a rollout goes ahead if fleetctl is cut off', async () => {
  expectExit(await shore.ctl(...deployOf(box, 'nav', 'v1')), 0)
  device.kill('SIGKILL')
  await device.exited()
  expectExit(await shore.ctl(...deployOf(box, 'nav', 'v2'), '--detach'), 0)
  await cutOff(office, ...deployOf(box, 'nav', 'v3'), '--detach')
  expect(await historyOf('nav')).toEqual(['nav:v3 rolling', 'nav:v2 aborted', 'nav:v1 done'])
  device = await device.restart()
  await expect.poll(() => running([device], 'nav'), POLL).toEqual(['v3'])
})

test('the daemon aborts nothing if it refuses the plan, and starts a superseding plan only once', async () => {
  const again = ['--group', 'web', '--layer', 'nav', '--image', 'nav:v3', '--min-healthy', '200ms', '--analysis', '1h']
  await expect.poll(() => historyOf('nav'), POLL).toContain('nav:v3 done')
  const { plan } = await shore.json<{ plan: Plan }>('rollout', 'start', ...again, '--dry-run')
  expectExit(await shore.ctl('rollout', 'start', ...again, '--detach'), 0)
  const { generation } = plan
  const context = createContext(
    { api: `unix:${office.socket}`, key: box.operatorKey, format: 'json', color: false },
    process,
    new AbortController().signal,
  )
  onTestFinished(() => context.close())
  const signer = await signerOf(context)
  const orderTo = (verb: Order['verb']) => signOrder(context, { group: 'web', generation, verb, reason: '' }, signer)
  const next = (change: Partial<Plan> = {}) =>
    sign(PLAN, signer.authority.fleet, millis(Date.now()), { ...plan, generation: generation + 1, ...change }, [
      signer.key,
    ])

  const abort = await orderTo('abort')
  await expect(submitPlan(context, next({ previous: null }), abort)).rejects.toThrow('ran a different image')
  await expect(submitPlan(context, next({ notAfter: millis(1) }), abort)).rejects.toThrow('expired')
  await expect(submitPlan(context, next(), await orderTo('undo'))).rejects.toThrow('can only supersede')
  expect((await historyOf('nav'))[0]).toMatch(/rolling|soaking/)

  const accepted = next()
  for (const _ of ['first', 'again'])
    expect(await submitPlan(context, accepted, abort)).toMatchObject({ generation: generation + 1 })
  expect((await historyOf('nav')).slice(1, 3)).toEqual(['nav:v3 aborted', 'nav:v3 done'])
})

test("a new policy does not leave a removed operator's revocations unsigned if fleetctl is cut off", async () => {
  const [key, file, signed] = ['heir.key', 'policy.yaml', 'policy.signed'].map(name => join(box.dir, name))
  await shore.json('revoke', 'device', '--reason', 'stolen')
  const heir = await shore.json<{ publicKey: string }>('key', 'new', '--key', key)
  const { policy } = await shore.json<PolicyView>('policy', 'show')
  writeFileSync(
    file,
    (await shore.ctl('policy', 'show', '--yaml')).stdout.replaceAll(policy.operators[0]!, heir.publicKey),
  )
  await shore.json('policy', 'apply', file, '--sign', signed)
  await cutOff(shore, 'policy', 'approve', signed, '--key', key)
  expect(await getJson(shore, '/v1/revocations')).toMatchObject({ revocations: [{ by: [heir.publicKey] }] })
})
