import { readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { bundleDaemon } from '../../build.mjs'
import {
  type FleetId,
  type LedgerView,
  type Millis,
  markCritical,
  open,
  PLAN,
  POLICY,
  type PolicyView,
  parseKeyFile,
  type StatementKind,
  sign,
  toDocument,
} from '../../protocol/index.ts'
import { type Daemon, FLEETCTL, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'
import { ROOT } from './old-build.ts'
import { appLayer, buildApp, membersThat, type Operator, operator, rolloutOf, writeApp } from './support.ts'

const POLL = { timeout: 30_000, interval: 500 }

/** Posts a statement directly to the API, bypassing fleetctl's validation, and returns the HTTP status. */
const post = ({ socket }: Daemon, path: string, statement: string): Promise<number | undefined> =>
  new Promise((done, fail) => {
    const options = { socketPath: socket, path, method: 'POST', headers: { 'content-type': 'application/json' } }
    request(options, answer => done(answer.resume().statusCode))
      .once('error', fail)
      .end(JSON.stringify({ statement }))
  })

test('preserves unknown fields from a newer fleetd, but rejects a plan or policy that marks one critical', async () => {
  const box = await sandbox()
  onTestFinished(() => box.close())
  const program = join(ROOT, 'dist/test/newer/fleetd.js')
  const replaced = {
    'protocol/statements/statement.ts': 'test/compat/newer/statement.ts',
    'protocol/codec/newer.ts': 'test/compat/newer/newer.ts',
    'rollout/ledger/reducer/apply.ts': 'test/compat/newer/apply.ts',
  }
  await bundleDaemon(program, replaced, '9.0.0')
  const hosts = await box.fleet(3, at => ({
    group: 'web',
    layers: appLayer(box, `n${at}`),
    ...(at === 0 ? { program } : {}),
  }))
  const [viaNewer, ctl, other] = hosts.map(host => operator(FLEETCTL, box, host)) as [Operator, Operator, Operator]
  const { fleet } = await ctl.json<PolicyView>('policy', 'show')
  const policyAt = async (where: Operator) => (await where.json<PolicyView>('policy', 'show')).policy
  const allRun = (version: string) =>
    membersThat(ctl, 3, ({ layers, health }) => layers[0]?.version === `shop:${version}` && health === 'passing')

  let saved = 0
  /** Simulates a newer fleetctl: runs a command with --sign, then edits and re-signs the saved statement. */
  async function asNewer<T>(kind: StatementKind<T>, args: string[], change: (body: T) => object) {
    const file = join(box.dir, `${saved++}.signed`)
    await ctl.json(...args, '--sign', file)
    const { body } = open(kind, fleet as string as FleetId, Buffer.from(readFileSync(file, 'utf8'), 'base64url'))
    const key = parseKeyFile(readFileSync(box.operatorKey, 'utf8'))
    const text = toDocument(
      sign(kind, fleet as string as FleetId, Date.now() as Millis, change(body) as T, [key]).bytes,
    )
    writeFileSync(file, text)
    return { file, text }
  }
  const grant = (app: string) => ['policy', 'edit', '--add-deployer', 'ab'.repeat(32), '--apps', app, '--groups', 'web']

  // Current daemons must accept node records and health reports that contain unknown fields and enum values.
  await membersThat(ctl, 3, ({ status, layers }) => status === 'alive' && layers.length === 1)
  await Promise.all(['v1', 'v2'].map(version => buildApp(ctl, writeApp(box, version), version)))
  await ctl.json(...rolloutOf('v1', '--strategy', 'at-once'))
  const [newer] = await membersThat(ctl, 1, ({ layers }) => String(layers[0]?.state) === 'serving')
  expect(newer).toMatchObject({
    name: 'n0',
    status: 'alive',
    class: 'edge',
    version: '9.0.0',
    layers: [{ version: 'shop:v1', health: 'unknown' }],
    services: [{ name: 'feed', protocol: 'quic' }],
  })
  expect((await ctl.run('members')).stdout).toMatch(/n0 .*alive/)
  expect(await ctl.json('promises')).toMatchObject({ promises: [{ state: 'unknown' }] })
  await eventually(
    'three voters',
    async () => (await ctl.json<LedgerView>('ledger', 'show', 'web')).voters.length === 3,
  )

  // Start a plan with an unknown field through a current daemon. When that daemon writes the ledger, it must keep the
  // `quota` field that the newer daemon added.
  const plan = await asNewer(PLAN, rolloutOf('v2'), body => ({ ...body, pace: 3 }))
  await ctl.json('rollout', 'approve', plan.file)
  await allRun('v2')
  await expect.poll(() => hosts[0]!.log(), POLL).toContain('generation 2 has quota {"hosts":[7]}')
  expect(hosts[0]!.log()).not.toMatch(/generation [1-9] has quota undefined/)

  // The current fleetctl must preserve unknown fields when it edits a policy.
  const extended = await asNewer(POLICY, grant('shop'), body => ({
    ...body,
    retention: { days: 30 },
    groups: { '*': { ...body.groups['*'], spread: 'racks' } },
    deployers: body.deployers!.map(each => ({ ...each, expires: 2031 })),
  }))
  expect(await post(hosts[0]!, '/v1/policy', extended.text)).toBe(200)
  await expect.poll(() => policyAt(ctl), POLL).toMatchObject({ version: 2 })
  const file = join(box.dir, 'policy.yaml')
  writeFileSync(file, (await ctl.run('policy', 'show', '--yaml')).stdout.replace('# signedOrders', 'signedOrders'))
  await ctl.json('policy', 'apply', file)
  await expect
    .poll(() => policyAt(viaNewer), POLL)
    .toMatchObject({
      version: 3,
      signedOrders: true,
      retention: { days: 30 },
      groups: { '*': { spread: 'racks' } },
      deployers: [{ apps: ['shop'], expires: 2031 }],
    })
  await membersThat(ctl, 3, ({ needsUpgrade }) => needsUpgrade === undefined)

  // Current daemons must reject a plan or a policy that has an unknown field marked as critical.
  const frozen = (body: object) => markCritical({ ...body, freeze: 'weekends' }, 'freeze')
  const criticalPlan = await asNewer(PLAN, rolloutOf('v1'), frozen)
  expect(await ctl.run('rollout', 'approve', criticalPlan.file)).toMatchObject({
    code: 5,
    stderr: expect.stringMatching(/the plan uses the field "freeze".*upgrade fleetd/s),
  })
  expect(await post(hosts[1]!, '/v1/rollouts', criticalPlan.text)).toBe(422)
  // The newer daemon gossips the plan immediately, but the other voters never accept it.
  post(hosts[0]!, '/v1/rollouts', criticalPlan.text).catch(() => {})
  await expect
    .poll(async () => (await viaNewer.json('rollout', 'explain', 'n2')).reason, POLL)
    .toMatch(/too old: it refused plan 3 of its group, which uses the field "freeze"; upgrade fleetd/)
  expect(await post(hosts[0]!, '/v1/policy', (await asNewer(POLICY, grant('cart'), frozen)).text)).toBe(200)
  await expect
    .poll(async () => (await ctl.run('--format', 'json', 'doctor')).stdout, POLL)
    .toContain('fleetd on n1, n2 is too old: it refused policy 4')
  expect(await ctl.run(...grant('blog'))).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('would create two conflicting policies'),
  })
  await allRun('v2')

  // After the upgrade, the host fetches the policy that it had rejected earlier.
  await hosts[2]!.restart({ program })
  await expect.poll(() => policyAt(other), POLL).toMatchObject({ version: 4, freeze: 'weekends' })
  await membersThat(ctl, 1, ({ needsUpgrade }) => needsUpgrade !== undefined)
  await membersThat(ctl, 3, ({ status }) => status === 'alive')
})
