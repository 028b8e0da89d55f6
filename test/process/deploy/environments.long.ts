import { execFile } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { APP_DATA } from '../../../daemon/base/state/index.ts'
import { type AppView, formatKeyFile, type ImageView } from '../../../protocol/index.ts'
import { type CtlResult, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { type DeployerFleet, deployerFleet } from './deployer-fleet.ts'
import { deploy, expectExit, PATIENT, writeFiles } from './fleet.ts'

// Tests one staging host and one production host (group web). Each test depends on the state left by the previous test.

const [STAGING, PRODUCTION] = [0, 1]

let box: Sandbox
let fleet: DeployerFleet
let checkout: string

function checkOut(commit: string, level = 'warn'): void {
  const run = {
    command: 'echo "$(cat commit) $LEVEL $SHOP_TOKEN" > "$FLEET_DATA/seen"; exec sleep 600',
    env: { LEVEL: level },
    secrets: ['SHOP_TOKEN'],
  }
  const environments = { staging: { group: 'staging', run: { env: { LEVEL: 'debug' } } } }
  const file = { name: 'shop', group: 'web', source: '.', run, rollout: PATIENT, environments }
  checkout = writeFiles(join(box.dir, 'shop'), { commit, 'deploy.yaml': stringify(file) })
}

const inCheckout = (env: NodeJS.ProcessEnv, args: string[]): Promise<CtlResult> =>
  new Promise(done =>
    execFile(
      process.execPath,
      [FLEETCTL, ...args],
      { cwd: checkout, env: { ...process.env, ...env } },
      (error, stdout, stderr) => done({ code: Number(error?.code ?? 0), stdout, stderr }),
    ),
  )

/**
 * Runs fleetctl as the operator. This function and `productionPipeline` both talk to the staging host, which therefore
 * stores the releases of both groups.
 */
const operator = (...args: string[]): Promise<CtlResult> =>
  inCheckout({ FLEETCTL_KEY: box.operatorKey, FLEETCTL_API: `unix:${fleet.daemons[STAGING]!.socket}` }, args)
const productionPipeline = (...args: string[]): Promise<CtlResult> =>
  inCheckout(
    {
      FLEETCTL_KEY: formatKeyFile(fleet.key),
      FLEETCTL_API: fleet.address,
      FLEETCTL_API_FINGERPRINT: fleet.fingerprint,
    },
    args,
  )

async function outputOf(run: Promise<CtlResult>): Promise<string> {
  const result = await run
  expectExit(result, 0)
  return result.stdout
}

async function setToken(value: string, ...flags: string[]): Promise<void> {
  writeFiles(box.dir, { token: value })
  await outputOf(operator('secret', 'set', 'SHOP_TOKEN', '--from-file', join(box.dir, 'token'), ...flags))
}

const expectRunning = (host: number, text: string): Promise<void> =>
  expect
    .poll(() => readFileSync(join(fleet.daemons[host]!.dir, APP_DATA, 'shop/seen'), 'utf8'), { timeout: 30_000 })
    .toBe(`${text}\n`)

async function targetIn(...flags: string[]): Promise<string> {
  const { apps } = JSON.parse(await outputOf(operator('status', '--format', 'json', ...flags))) as { apps: AppView[] }
  expect(apps).toHaveLength(1)
  return apps[0]!.target!.digest
}

beforeAll(async () => {
  box = await sandbox()
  fleet = await deployerFleet(box, ['staging', 'web'])
  checkOut('one')
  await setToken('test-token', '--env', 'staging', '--allow-host', 'n0')
  await setToken('live-token', '--allow-host', 'n1')
})
afterAll(() => box.close())

test('one version goes to staging and then to production, each with its own settings and secret', async () => {
  await outputOf(operator('deploy', '--env', 'staging', '--version', 'c1'))
  await outputOf(productionPipeline('deploy', '--version', 'c1'))
  await expectRunning(STAGING, 'one debug test-token')
  await expectRunning(PRODUCTION, 'one warn live-token')
  expect(await outputOf(operator('deploy', '--env', 'staging', '--version', 'c1'))).toContain('nothing to do')
  expect(await outputOf(productionPipeline('deploy', '--version', 'c1'))).toContain('nothing to do')
})

test('rejects reusing a version for a different release', async () => {
  checkOut('two')
  await outputOf(operator('deploy', '--env', 'staging', '--version', 'c2'))
  checkOut('three')
  expect(await productionPipeline('deploy', '--version', 'c2')).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('shop:c2 already exists with different files'),
  })
  checkOut('one', 'error')
  expect(await productionPipeline('deploy', '--version', 'c1')).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('in group web it was deployed with a different run.env.LEVEL'),
  })
})

test("deploys a rotated secret without changing the app's version", async () => {
  checkOut('one')
  const before = await targetIn('--group', 'web')
  await setToken('rotated-token')
  await outputOf(productionPipeline('deploy', '--version', 'c1'))
  await expectRunning(PRODUCTION, 'one warn rotated-token')
  expect(await outputOf(productionPipeline('rollback', 'shop', '--to', 'c1'))).toContain('nothing to do')
  const { stderr } = await productionPipeline('rollback', 'shop', '--to', 'c0')
  expect(stderr).toContain(`choose one of: c1, ${before.slice(0, 12)}`)

  await outputOf(operator('rollback', 'shop', '--env', 'staging', '--to', 'c1'))
  await expectRunning(STAGING, 'one debug test-token')
})

test('if several releases share a name and version, a rollout uses the one deployed to its group', async () => {
  const [staging, production] = await Promise.all([targetIn('--env', 'staging'), targetIn('--group', 'web')])
  const plan = (group: string): Promise<string> =>
    outputOf(
      operator(
        'rollout',
        'start',
        '--layer',
        'shop',
        '--image',
        'shop:c1',
        '--group',
        group,
        '--dry-run',
        '--format=json',
      ),
    )
  expect(JSON.parse(await plan('staging')).plan.image).toBe(staging)
  expect(JSON.parse(await plan('web')).plan.image).toBe(production)

  const file = readFileSync(join(checkout, 'deploy.yaml'), 'utf8').replace('source: .', 'source: fleet://shop:c1')
  writeFiles(checkout, { 'deploy.yaml': file })
  expect(await outputOf(productionPipeline('deploy', '--version', 'c1'))).toContain('nothing to do')
})

test('releases with the same name and version can be exported and removed by digest', async () => {
  const bundle = join(box.dir, 'shop.bundle')
  expect(await operator('image', 'export', 'shop:c1', '--output', bundle)).toMatchObject({
    code: 6,
    stderr: expect.stringContaining('releases of the same files with different settings or secrets'),
  })
  // After one more release, no rollback needs production's first one.
  await setToken('third-token')
  await outputOf(productionPipeline('deploy', '--version', 'c1'))
  const { images } = await fleet.daemons[STAGING]!.json<{ images: ImageView[] }>('image', 'list')
  const unused = images.find(({ version, kept }) => version === 'c1' && kept.length === 0)!
  await outputOf(operator('image', 'rm', unused.digest))
  await outputOf(operator('image', 'export', await targetIn('--env', 'staging'), '--output', bundle))
  expect(await outputOf(fleet.daemons[PRODUCTION]!.ctl('image', 'import', bundle))).toContain('shop:c1 imported')
})

test('interpolates PATH and a secret into env values, and keeps the secret out of logs and the manifest', async () => {
  const directory = writeFiles(join(box.dir, 'worker'), {
    'bin/work': '#!/bin/sh\necho "$1 $URL" | tee "$FLEET_DATA/seen"\nexec sleep 600\n',
  })
  chmodSync(join(directory, 'bin/work'), 0o755)
  const env = { PORT: 8080, PATH: './bin:${PATH}', URL: 'pg://shop:${SHOP_TOKEN}@db:$PORT' }
  const run = { command: ['work', '${PORT}'], env, secrets: ['SHOP_TOKEN'] }
  const host = fleet.daemons[STAGING]!
  const file = { name: 'worker', group: 'staging', run }
  expect((await deploy(host, directory, file, '--dry-run')).stderr).toContain('run.env.PATH: ${PATH} is not replaced')
  await outputOf(deploy(host, directory, { ...file, interpolate: true }, '--version', 'w1'))
  const logs = (): Promise<string> => outputOf(operator('logs', 'worker', '--env', 'staging'))
  await expect.poll(logs, { timeout: 30_000 }).toContain('8080 pg://shop:')
  expect(readFileSync(join(host.dir, APP_DATA, 'worker/seen'), 'utf8')).toBe('8080 pg://shop:test-token@db:8080\n')
  const manifest = await outputOf(operator('image', 'inspect', 'worker:w1', '--format=json'))
  expect(manifest).toContain('${SHOP_TOKEN}')
  expect(manifest + (await logs()) + host.log()).not.toContain('test-token')
})
