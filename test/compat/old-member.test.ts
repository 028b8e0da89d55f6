import { afterEach, beforeAll, beforeEach, expect, test } from 'vitest'
import type { LedgerView } from '../../protocol/index.ts'
import { FLEETD, type Sandbox, sandbox } from '../support/daemons.ts'
import { BUILD_TIMEOUT_MS, buildOldRelease, OLD_FLEETCTL, OLD_FLEETD } from './old-build.ts'
import { appLayer, buildApp, membersThat, operator, rolloutOf, serves, writeApp } from './support.ts'

let box: Sandbox
beforeAll(buildOldRelease, BUILD_TIMEOUT_MS)
beforeEach(async () => {
  box = await sandbox()
})
afterEach(() => box.close())

test('a non-voting 0.1 member can start, pause and undo a rollout, and be drained', async () => {
  const [, member] = await box.fleet(2, at => ({
    program: at === 0 ? FLEETD : OLD_FLEETD,
    group: 'web',
    layers: appLayer(box, `n${at}`),
  }))
  const old = operator(OLD_FLEETCTL, box, member!)
  await membersThat(old, 2, ({ status, layers }) => status === 'alive' && layers.length === 1)
  await Promise.all(['v1', 'v2'].map(version => buildApp(old, writeApp(box, version), version)))
  await old.json(...rolloutOf('v1', '--strategy', 'at-once', '--analysis', '200ms'))
  await old.json(...rolloutOf('v2', '--analysis', '1h', '--detach'))
  await membersThat(old, 2, serves('v2'))
  expect(await old.json('rollout', 'pause')).toMatchObject({ phase: 'paused' })
  await old.json('rollout', 'undo')
  await membersThat(old, 2, serves('v1'))
  await expect.poll(() => old.json('rollout', 'status')).toMatchObject({ phase: 'rolled-back' })
  await old.json('node', 'drain', 'n1', '--reason', 'new disk')
  expect(await old.json<LedgerView>('ledger', 'show', 'web')).toMatchObject({
    voters: [{ name: 'n0' }],
    permits: [{ name: 'n1', kind: 'drain' }],
  })
})
