import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest'
import { FleetError, generateKeyPair, type Millis, nodeIdOf } from '../../../protocol/index.ts'
import { type Fake, member, RECOVERED } from '../../daemon/api/http/fake/index.ts'
import type { Run } from '../../support/fleetctl.ts'
import { type Bench, bench } from '../support.ts'

let ctl: Bench
let fake: Fake
beforeAll(async () => {
  ctl = await bench()
})
beforeEach(async () => {
  fake = await ctl.claimed()
  await ctl.json('image', 'build', ctl.source, '--name', 'shop', '--version', 'v2')
})
afterAll(() => ctl.close())

const start = (...more: string[]): string[] => ['rollout', 'start', '--layer', 'app', '--image', 'shop:v2', ...more]

test('start signs and submits a plan with the default settings', async () => {
  const status = await ctl.json<{ generation: number }>(...start('--detach', '--reason', 'try'))
  expect(status.generation).toBe(1)
  expect(fake.plans).toHaveLength(1)
  expect(fake.plans[0]).toMatchObject({
    group: 'web',
    generation: 1,
    layer: 'app',
    version: 'shop:v2',
    previous: null,
    strategy: 'rolling',
    canary: 0,
    maxUnavailable: 1,
    minHealthy: 30_000,
    deadline: 300_000,
    maxFailed: 2,
    force: false,
    reason: 'try',
  })
  expect(new Set(fake.plans[0]!.roster)).toEqual(new Set(fake.members.map(({ id }) => id)))
})

test('start copies its flags into the plan', async () => {
  fake.members = [
    member('a', { tags: { rack: '1' } }),
    member('b', { tags: { rack: '2' } }),
    member('c', { tags: { rack: '1' } }),
  ]
  await ctl.json(
    ...start('--detach', '--group', 'web', '--strategy', 'canary', '--canary', '2', '--max-unavailable', '50%'),
    ...['--min-healthy', '2s', '--deadline', '8s', '--max-failed', '5', '--select', 'rack=1', '--force'],
  )
  expect(fake.plans[0]).toMatchObject({
    strategy: 'canary',
    canary: 2,
    maxUnavailable: 1,
    minHealthy: 2_000,
    deadline: 8_000,
    maxFailed: 5,
    force: true,
  })
  expect(fake.plans[0]!.roster).toHaveLength(2)
})

test('start reads a plan from --file, and flags override the file', async () => {
  const file = join(ctl.dir, 'plan.yaml')
  await writeFile(file, 'layer: app\nimage: shop:v2\nminHealthy: 7s\nmaxUnavailable: 50%\nstrategy: canary\n')
  await ctl.json('rollout', 'start', '--file', file, '--min-healthy', '9s', '--detach')
  expect(fake.plans[0]).toMatchObject({
    minHealthy: 9_000,
    strategy: 'canary',
    canary: 1,
    maxFailed: 1,
    maxUnavailable: 1,
  })
})

test.each([
  ['layer: app\nimage: shop:v2\nminHealthi: 7s\n', /plan\.yaml:3: unknown key minHealthi; did you mean minHealthy\?/],
  ['layer: app\nminHealthy: soon\n', /plan\.yaml:2: minHealthy: expected a length of time/],
  ['layer: [app\n', /plan\.yaml:\d: not valid YAML/],
  ['layer: app\n', /--image is missing/],
])('rejects the invalid plan file %j with a specific error', async (text, message) => {
  const file = join(ctl.dir, 'plan.yaml')
  await writeFile(file, text)
  const { code, stderr } = await ctl.run(['rollout', 'start', '--file', file])
  expect(code).toBe(2)
  expect(stderr).toMatch(message)
})

test('--dry-run lists the target hosts, submits nothing and needs no key', async () => {
  fake.members = [...fake.members, member('down', { status: 'failed' })]
  const { code, stdout } = await ctl.run([...start('--strategy', 'canary', '--dry-run'), '--key', '/nonexistent'])
  expect(code).toBe(0)
  expect(stdout).toMatch(/3 nodes in 2 zones, 0 already up to date; at most 1 down at once/)
  expect(stdout).toMatch(/skip +down: it is failed/)
  expect(stdout.match(/\(canary\)/g)).toHaveLength(1)
  expect(fake.plans).toEqual([])
})

const REFUSALS: readonly [string, (of: Fake) => void, number, RegExp][] = [
  [
    'another generation is active',
    of => of.push({ generation: 4, phase: 'rolling' }),
    6,
    /generation 4 of group web is rolling/,
  ],
  [
    'the image has already failed in the group',
    of => {
      of.denied = [...of.images.keys()]
    },
    5,
    /failed in group web before.*--force/,
  ],
  [
    'the plan matches no host',
    of => {
      of.members = []
    },
    5,
    /matches no host/,
  ],
  [
    'too few voters answer',
    of => {
      of.handlers['POST /v1/rollouts'] = () => Promise.reject(new FleetError('no-quorum', 'too few'))
    },
    7,
    /too few/,
  ],
]
test.each(REFUSALS)('start is refused when %s', async (_, arrange, exit, message) => {
  arrange(fake)
  const { code, stderr } = await ctl.run(start())
  expect(code).toBe(exit)
  expect(stderr).toMatch(message)
  expect(fake.plans).toEqual([])
})

/**
 * Runs `rollout start` and drives the fake rollout: one node completes after the first line of output, and the status
 * changes to `end` after the second line.
 */
async function followed(end: Parameters<Fake['push']>[0], ...more: string[]): Promise<Run> {
  let seen = 0
  return ctl.run(start(...more), {
    onStdout: text => {
      const lines = text.split('\n').length - 1
      if (seen < 1 && lines >= 1) fake.push({ ok: 1, pending: 2, permits: [PERMIT(fake)] })
      if (seen < 2 && lines >= 2) fake.push(end)
      seen = lines
    },
  })
}

const PERMIT = (of: Fake) => ({ token: 5, node: of.id, name: 'alpha', kind: 'replace', since: 1 as Millis })

test.each([
  [{ phase: 'done', ok: 3, pending: 0, permits: [] }, 0, ''],
  [{ phase: 'aborted', reason: 'enough' }, 1, 'generation 1 of group web is aborted: enough'],
  [
    { phase: 'rolled-back', reason: 'the canary failed' },
    3,
    'generation 1 of group web was rolled back: the canary failed',
  ],
  [{ phase: 'paused', reason: 'lunch' }, 4, 'generation 1 of group web is paused: lunch'],
  [{ generation: 2 }, 6, 'superseded by generation 2 of group web'],
] as const)('rollout start waits until the status is %j, then exits with %i', async (end, exit, message) => {
  const { code, stdout, stderr } = await followed(end)
  expect(code).toBe(exit)
  expect(stderr).toContain(message)
  expect(stdout).toMatch(/web generation 1 rolling: shop:v2 on 0 of 3, 0 failed, 3 pending/)
  expect(stdout).not.toContain('\u001b')
})

test('start --format json prints one status object per line', async () => {
  const { code, stdout } = await followed({ phase: 'done', ok: 3, pending: 0 }, '--format', 'json')
  expect(code).toBe(0)
  const phases = stdout
    .trimEnd()
    .split('\n')
    .map(line => (JSON.parse(line) as { phase: string }).phase)
  expect(phases.at(-1)).toBe('done')
  expect(phases[0]).toBe('rolling')
})

test('start reconnects and keeps following the rollout when the status stream ends', async () => {
  const watch = fake.handlers['GET /v1/rollouts/:group/watch']
  let cut = 0
  fake.handlers['GET /v1/rollouts/:group/watch'] = async (request, update, signal) => {
    if (cut++ === 0) {
      await update(fake.status)
      return undefined // the stream ends, as when the daemon restarts
    }
    return watch(request, update, signal)
  }
  const { code } = await followed({ phase: 'done', ok: 3, pending: 0 })
  expect(code).toBe(0)
  expect(cut).toBeGreaterThan(1)
})

test('--timeout exits with 9 and leaves the rollout running', async () => {
  const { code, stderr } = await ctl.run(['--timeout', '1s', ...start()])
  expect(code).toBe(9)
  expect(stderr).toContain('timed out after 1 s')
  expect(fake.orders).toEqual([])
})

test("status prints the rollout's phase, and --watch follows it until it ends", async () => {
  expect((await ctl.run(['rollout', 'status'])).stdout).toBe('group web has had no rollout yet\n')
  await ctl.json(...start('--detach'))
  expect(await ctl.json('rollout', 'status', '--group', 'web')).toMatchObject({
    group: 'web',
    generation: 1,
    phase: 'rolling',
    waves: [],
  })
  fake.push({ phase: 'paused' })
  const watched = await ctl.run(['rollout', 'status', '--watch'], {
    onStdout: text => {
      if (text.includes('paused') && fake.status.phase === 'paused') fake.push({ phase: 'rolled-back' })
    },
  })
  expect(watched.code).toBe(3)
  expect((await ctl.run(['rollout', 'list'])).stdout).toMatch(/web +1 +rolled-back +shop:v2/)
  expect(await ctl.json('rollout', 'list')).toMatchObject({ rollouts: [{ group: 'web' }] })
})

test('status prints the rollout status without waiting for a slow check of the voters', async () => {
  fake.handlers['GET /v1/voters'] = (_request, signal) => once(signal, 'abort').then(() => ({ groups: [] }))
  expect(await ctl.run(['--timeout', '1h', 'rollout', 'status'])).toMatchObject({ code: 0 })
})

test('ledger show lists a written-off host by name, or by node ID if another member has the same name', async () => {
  fake.members = [member('burnt'), member('rebuilt'), member('rebuilt')]
  const fenced = fake.members.slice(0, 2).map(({ id }) => id)
  const read = fake.handlers['GET /v1/ledger/:group']
  fake.handlers['GET /v1/ledger/:group'] = async (...args) => ({ ...(await read(...args)), fenced })
  expect((await ctl.run(['ledger', 'show', 'web'])).stdout).toContain(`burnt ${fenced[1]}`)
})

test.each(['pause', 'resume', 'promote', 'abort', 'undo'])(
  'rollout %s signs a request that applies to the latest rollout',
  async verb => {
    await ctl.json(...start('--detach'))
    expect((await ctl.run(['rollout', verb, '--group', 'web', '--reason', 'because'])).code).toBe(0)
    expect(fake.orders).toEqual([{ group: 'web', generation: 1, verb, reason: 'because' }])
  },
)

test('undo needs --force to roll back past an aborted irreversible image', async () => {
  await ctl.json(...start('--detach'))
  fake.status = { ...fake.status, generation: 3, phase: 'done', repeat: null }
  fake.history = (['done', 'aborted', 'done'] as const).map((phase, at) => ({
    generation: at + 1,
    plan: fake.status.image!.digest,
    layer: 'app',
    image: fake.status.image!,
    phase,
    since: 0,
    at: 0,
    reason: '',
    ok: 1,
    failed: 0,
  }))
  const draft = fake.handlers['GET /v1/rollouts/:group/draft']
  fake.handlers['GET /v1/rollouts/:group/draft'] = async (...args) => ({
    ...(await draft(...args)),
    lineage: [{ image: fake.status.image!.digest, version: 'shop:v1', barrier: false, reversible: true }],
    goesBackPast: 'shop:x',
  })
  expect(await ctl.run(['rollout', 'undo'])).toMatchObject({ code: 5, stderr: expect.stringContaining('shop:x') })
  expect(fake.orders).toEqual([])
  expect((await ctl.run(['rollout', 'undo', '--force'])).code).toBe(0)
})

test.each(['pause', 'undo'])('rollout %s --sign saves a signed request that the API accepts', async verb => {
  await ctl.json(...start('--detach'))
  const file = join(ctl.dir, `${verb}.signed`)
  const order = ['rollout', verb, '--sign', file]
  expect((await ctl.run(order)).stdout).toContain(`contains the signed request to ${verb} generation 1 of group web`)
  expect(fake.orders).toEqual([])
  const statement = Buffer.from((await readFile(file, 'utf8')).trim(), 'base64url')
  await fake.handlers['POST /v1/orders']({ body: { statement } }, AbortSignal.timeout(1_000))
  expect(fake.orders).toMatchObject([{ verb, generation: 1 }])
  expect(await ctl.run(order)).toMatchObject({ code: 6, stderr: expect.stringContaining('already exists') })
})

test('rollout pause exits with a conflict if there is no rollout or the ledger rejects the request', async () => {
  expect((await ctl.run(['rollout', 'pause'])).code).toBe(6)
  await ctl.json(...start('--detach'))
  fake.handlers['POST /v1/orders'] = async () => {
    throw new FleetError('conflict', 'it is paused already')
  }
  expect(await ctl.run(['rollout', 'pause'])).toMatchObject({
    code: 6,
    stderr: 'fleetctl: rollout pause: it is paused already\n',
  })
})

test('rollout abort requires --app when several apps have a rollout in progress', async () => {
  fake.push({ app: 'shop', generation: 2, phase: 'rolling', otherActive: ['blog'] })
  fake.handlers['GET /v1/rollouts/:group'] = async ({ query }) =>
    query.app === 'blog' ? { ...fake.status, app: 'blog', generation: 1, otherActive: ['shop'] } : fake.status
  expect(await ctl.run(['rollout', 'abort'])).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('blog, shop; choose one with --app'),
  })
  await ctl.json('rollout', 'abort', '--app', 'blog')
  expect(fake.orders).toMatchObject([{ generation: 1, verb: 'abort' }])
})

test.for([
  { winner: 'another app', own: 0, code: 0, started: [2] },
  { winner: 'the same app', own: 1, code: 6, started: [] },
])(
  'start exits with $code if a concurrent rollout of $winner takes the same generation number',
  async ({ own, code, started }) => {
    const submit = fake.handlers['POST /v1/rollouts']
    fake.handlers['GET /v1/rollouts/:group'] = async () => ({ ...fake.status, generation: own })
    fake.handlers['POST /v1/rollouts'] = async () => {
      fake.handlers['POST /v1/rollouts'] = submit
      fake.push({ generation: 1, phase: 'done' })
      throw new FleetError('conflict', 'too late', { detail: { refused: 'stale' } })
    }
    expect(await ctl.run(start('--detach'))).toMatchObject({ code })
    expect(fake.plans.map(({ generation }) => generation)).toEqual(started)
  },
)

test('node write-off sends a signed request that identifies the node by ID', async () => {
  await ctl.json(...start('--detach'))
  expect((await ctl.run(['node', 'write-off', 'beta', '--reason', 'disk died'])).code).toBe(0)
  expect(fake.orders).toMatchObject([{ verb: 'write-off', node: fake.members[1]!.id, reason: 'disk died' }])
  expect((await ctl.run(['node', 'write-off', 'beta'])).code).toBe(2)
  // A full node ID must be accepted even if it is not in the member list, because a node that was removed from that
  // list can still hold a permit.
  const gone = nodeIdOf(generateKeyPair().publicKey)
  expect((await ctl.run(['node', 'write-off', gone, '--reason', 'disk died'])).code).toBe(0)
  expect(fake.orders.at(-1)).toMatchObject({ verb: 'write-off', node: gone })
  expect((await ctl.run(['node', 'write-off', `${gone}x`, '--reason', 'disk died'])).code).toBe(1)
})

test("explain prints a node's rollout state in one line", async () => {
  expect((await ctl.run(['rollout', 'explain', 'gam'])).stdout).toBe(
    'gamma: app: waiting for the canary to be healthy\n',
  )
  expect(await ctl.json('rollout', 'explain', 'gamma')).toMatchObject({ name: 'gamma', group: 'web' })
  expect((await ctl.run(['rollout', 'explain', 'nobody'])).code).toBe(1)
})

test('ledger recover requires --lost to name exactly the unreachable voters', async () => {
  const [lost] = RECOVERED.lost
  const recover = (...more: string[]) => ctl.run(['ledger', 'recover', 'web', '--reason', 'burnt', ...more])
  const unnamed = await recover()
  expect(unnamed.stderr).toContain(`${lost} (connection refused) does not answer`)
  expect(unnamed).toMatchObject({ code: 5, stderr: expect.stringContaining(`ledger recover web --lost ${lost} `) })
  const wrong = await recover('--lost', lost!, '--lost', 'beta')
  expect(wrong).toMatchObject({ code: 5, stderr: expect.stringMatching(/beta is not an unreachable voter/) })
  const shown = new RegExp(`new voters: +${RECOVERED.voters[0]}\\n +written off: +${lost}\\n.*\\(1 host\\)`)
  expect(await recover('--dry-run')).toMatchObject({ code: 0, stdout: expect.stringMatching(shown) })
  expect(fake.recovery).toBeUndefined()
  const done = await recover('--lost', lost!)
  expect(done).toMatchObject({ code: 0, stdout: expect.stringMatching(/with voters alpha \(epoch 2\)/) })
  expect(done.stdout).toMatch(shown)
  expect(fake.recovery).toEqual({ ...RECOVERED, reason: 'burnt' })
})

test('ledger recover --dry-run warns if --lost names something other than an unreachable voter', async () => {
  const dryRun = (...more: string[]) => ctl.run(['ledger', 'recover', 'web', '--reason', 'burnt', '--dry-run', ...more])
  expect(await dryRun('--lost', 'nonsense')).toMatchObject({
    code: 0,
    stderr: expect.stringMatching(/^warning: .*nonsense is not an unreachable voter/),
  })
  expect(await dryRun('--lost', RECOVERED.lost[0]!)).toMatchObject({ code: 0, stderr: '' })
  expect(await dryRun()).toMatchObject({ code: 0, stderr: '' })
})
