import { resolve } from 'node:path'
import { expect, test } from 'vitest'
import { bundleDaemon } from '../../../build.mjs'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { examine } from './checker.ts'
import { K, rolloutFleet } from './fleet.ts'

test.skipIf(lacks(...NAMESPACES))(
  'the rollout trace checker detects daemons that do not enforce the disruption budget',
  async () => {
    const program = resolve(import.meta.dirname, '../../../dist/test/without-budget/fleetd.js')
    const stub = 'test/netns/rollouts/no-budget.ts'
    await bundleDaemon(program, { 'rollout/ledger/rules/budget.ts': stub, 'rollout/ledger/apps/budget.ts': stub })
    const fleet = await rolloutFleet(7, { program })
    try {
      // Block the drain hooks so that updates overlap. Otherwise the first hosts might finish before the others begin.
      fleet.stallDrains()
      await fleet.begin(0)
      await expect
        .poll(() => examine(fleet.recorder.trace(K)).join('\n'), { timeout: 60_000, interval: 250 })
        .toMatch(/^I1: [3-7] members are out of service/m)
    } finally {
      await fleet.close()
    }
  },
)
