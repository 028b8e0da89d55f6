import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type AppView, formatKeyFile } from '../../../protocol/index.ts'
import { type CtlResult, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { ability, lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { type DeployerFleet, deployerFleet, writeApp } from './deployer-fleet.ts'

const UNSHARE = ability('user and mount namespaces', 'unshare -rm true')

describe.skipIf(lacks(UNSHARE))('a CI runner with its own file system and only a deployer key', () => {
  let box: Sandbox
  let fleet: DeployerFleet
  let checkout: string

  beforeAll(async () => {
    box = await sandbox()
    checkout = mkdtempSync(join(tmpdir(), 'fleetd-runner-'))
    fleet = await deployerFleet(box, ['web', 'web'])
    writeApp(join(box.dir, 'app'), 'shop', 'decoy on the daemon side')
  })
  afterAll(async () => {
    await box?.close()
    rmSync(checkout, { recursive: true, force: true })
  })

  /**
   * Runs fleetctl as a CI runner would. A tmpfs hides the daemons' directories and keys. The runner's checkout is
   * copied to $HOME/app, a path at which the daemons see a different app (the decoy).
   */
  function runner(...args: string[]): Promise<CtlResult> {
    const script = 'mount -t tmpfs tmpfs "$HOME" && cp -r "$0" "$HOME/app" && cd "$HOME/app" && exec "$@"'
    const env = {
      PATH: process.env.PATH,
      HOME: box.dir,
      FLEETCTL_KEY: formatKeyFile(fleet.key),
      FLEETCTL_API: fleet.address,
      FLEETCTL_API_FINGERPRINT: fleet.fingerprint,
    }
    const command = ['-rm', 'sh', '-c', script, checkout, process.execPath, FLEETCTL, ...args]
    return new Promise(done =>
      execFile('unshare', command, { env }, (error, stdout, stderr) =>
        done({ code: Number(error?.code ?? 0), stdout, stderr }),
      ),
    )
  }
  async function succeeds(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await runner(...args)
    expect(code, stdout + stderr).toBe(0)
    return stdout
  }
  const runsEverywhere = (version: string): Promise<unknown> =>
    eventually(`both hosts to run ${version}`, async () => {
      const { apps } = JSON.parse((await runner('--format', 'json', 'status', 'shop')).stdout) as { apps: AppView[] }
      return apps[0]?.target?.version === version && apps[0].healthy === 2
    })

  test('deploys over TLS after a first release that failed', async () => {
    writeApp(checkout, 'shop', 'broken build', 'exit 1')
    const failed = await runner('deploy', '--version', '0')
    expect(failed.code).toBe(1)
    expect(failed.stdout + failed.stderr).toContain('broken build')
    writeApp(checkout, 'shop', 'first from the runner')
    await succeeds('deploy', '--version', '1')
    await runsEverywhere('shop:1')
  })

  test('a CI runner can read the logs of the app that it deployed', async () => {
    const logs = await succeeds('logs', 'shop')
    expect(logs.match(/first from the runner/g)).toHaveLength(2)
    expect(logs).not.toContain('decoy')
  })

  test('a deployer key can upgrade and roll back its own app', async () => {
    writeApp(checkout, 'shop', 'second from the runner')
    await succeeds('deploy', '--version', '2')
    await runsEverywhere('shop:2')
    await succeeds('rollback', 'shop')
    await runsEverywhere('shop:1')
  })

  test.each([
    [['invite'], /is not an operator/],
    [['revoke', 'n1', '--reason', 'test'], /is not an operator/],
    [
      ['policy', 'edit', '--add-deployer', 'ab'.repeat(32), '--apps', 'a', '--groups', 'b'],
      /not an operator in either/,
    ],
    [['leave'], /may not call POST \/v1\/leave/],
  ])('rejects the command %j', async (args, message) => {
    const { code, stderr } = await runner(...args)
    expect(stderr).toMatch(message)
    expect(code).toBeGreaterThan(0)
  })

  test('names the missing permission when a deploy uses an app or secret that is not granted', async () => {
    const file = join(writeApp(checkout, 'billing', 'not ours'), 'deploy.yaml')
    expect((await runner('deploy')).stderr).toMatch(/may only deploy shop to web.*--add-deployer/)
    writeApp(checkout, 'shop', 'curious')
    writeFileSync(file, readFileSync(file, 'utf8').replace('run:\n', 'run:\n  secrets: [ROOT_TOKEN]\n'))
    expect((await runner('deploy')).stderr).toContain('may not use the secret ROOT_TOKEN')
    // The daemon hides other secrets from a deployer, so fleetctl cannot tell whether this one is set.
    const { stderr } = await runner('deploy', '--dry-run')
    expect(stderr).toContain('may not use the secret ROOT_TOKEN')
    expect(stderr).not.toContain('secret set')
  })

  test('a deployer key can restart and undeploy its own app', async () => {
    await succeeds('restart', 'shop', '--node', 'n1')
    await succeeds('undeploy', 'shop')
  })
})
