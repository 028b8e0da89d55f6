import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { LedgerView } from '../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { terminate } from '../support/voters.ts'

const POLL = { timeout: 30_000, interval: 500 }
const layers = { app: { driver: 'process', command: ['sleep', '3600'] } }

let box: Sandbox
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

const ledgerAt = (host: Daemon) => host.json<LedgerView>('ledger', 'show', 'web')

async function rollOut(host: Daemon, version: string): Promise<void> {
  mkdirSync(join(box.dir, version))
  await host.json('image', 'build', join(box.dir, version), '--name', 'shop', '--version', version)
  const flags = ['--group', 'web', '--layer', 'app', '--image', `shop:${version}`, '--min-healthy', '100ms']
  const { code, stderr } = await host.ctl('--timeout', '60s', 'rollout', 'start', ...flags)
  expect(code, stderr).toBe(0)
}

test('a new host accepts a recovered ledger after the operator who signed the recovery is replaced', async () => {
  let [host] = (await box.fleet(1, () => ({ group: 'web', layers }))) as [Daemon]
  await rollOut(host, 'v1')
  const { targets } = await ledgerAt(host)
  await terminate(host)
  writeFileSync(join(host.dir, 'state/ledger/web'), 'damaged')
  rmSync(join(host.dir, 'state/voted'))
  host = await host.restart()

  const status = await host.ctl('status')
  expect(status.stdout).toContain('\n  fleetctl ledger recover web --reason "ledger state lost"\n')
  const recovered = await host.ctl('ledger', 'recover', 'web', '--reason', 'ledger state lost')
  expect(recovered).toMatchObject({
    code: 0,
    stdout: expect.stringMatching(/denied images and written-off hosts .* were forgotten/),
  })
  await expect.poll(() => ledgerAt(host), POLL).toMatchObject({ targets, fenced: [], permits: [] })
  await rollOut(host, 'v2')

  const [heirKey, file, signed] = ['heir.key', 'policy.yaml', 'policy.signed'].map(name => join(box.dir, name)) as [
    string,
    string,
    string,
  ]
  const heir = await host.json<{ publicKey: string }>('key', 'new', '--key', heirKey)
  const { policy } = await host.json<{ policy: { operators: string[] } }>('policy', 'show')
  writeFileSync(
    file,
    (await host.ctl('policy', 'show', '--yaml')).stdout.replaceAll(policy.operators[0]!, heir.publicKey),
  )
  await host.json('policy', 'apply', file, '--sign', signed, '--key', heirKey)
  // The outgoing operator approves last. That approval removes their key from the policy, so the key can no longer
  // re-sign the ledger recovery.
  await host.json('policy', 'approve', signed)
  expect((await host.ctl('doctor')).stdout).toMatch(/new\s+hosts\s+cannot\s+verify/)
  await host.json('policy', 'apply', file, '--key', heirKey)
  expect((await host.ctl('doctor')).stdout).not.toMatch(/cannot\s+verify/)
  const { token } = await host.json<{ token: string }>('invite', '--key', heirKey)
  const late = await box.start({ name: 'late', group: 'web', join: [token] })
  await expect.poll(() => ledgerAt(late), POLL).toMatchObject({ phase: 'done' })
})

test('a new host with no reachable peers neither suggests nor allows a ledger recovery', async () => {
  const [founder] = (await box.fleet(1, () => ({ group: 'web' }))) as [Daemon]
  const { token } = await founder.json<{ token: string }>('invite')
  const { id } = await founder.json<{ id: string }>('info')
  await terminate(founder)
  const alone = await box.start({ name: 'alone', group: 'web', join: [token] })
  for (const { stdout } of await Promise.all([alone.ctl('status'), alone.ctl('doctor')])) {
    expect(stdout).toMatch(/has\s+reached\s+no\s+other\s+member/)
    expect(stdout).not.toMatch(/ledger\s+recover|lost\s+its\s+quorum/)
  }
  expect(await alone.ctl('ledger', 'recover', 'web', '--lost', id, '--reason', 'gone')).toMatchObject({
    code: 5,
    stderr: expect.stringContaining('has never reached another member'),
  })
})
