import { expect, test } from 'vitest'
import { draftOf, type Member } from '../../../../daemon/rollout/operator/draft.ts'
import { image, knownPlans, NODES } from '../../../rollout/ledger/fixtures.ts'
import { type Group, group } from '../../../rollout/ledger/group.ts'

const draftFor = ({ value }: Group, version: string, members: Member[] = []) =>
  draftOf({ value, plans: knownPlans }, { layer: 'app', image: image(version) }, members, new Set(), {
    hosts: new Set(NODES),
  })

test('a draft plan lists the irreversible images whose rollouts were aborted', async () => {
  const ledger = group().roll('v1').start('v2', { reversible: false }).order('abort')
  const draft = await draftFor(ledger, 'v1')
  expect(draft.abortedIrreversible).toEqual([image('v2')])
})

test('detects a downgrade past an irreversible image, even if the rollout of that image was aborted', async () => {
  const ledger = group().roll('v1').start('v2', { reversible: false }).step(NODES[0]!).order('abort').roll('v3')
  ledger.start('v4').order('abort').roll('v5')
  expect((await draftFor(ledger, 'v1')).goesBackPast).toBe('v2')
  for (const version of ['v2', 'v3', 'v5', 'v6']) expect((await draftFor(ledger, version)).goesBackPast).toBeUndefined()
})

test('lists hosts that have yet to run a mandatory (--barrier) image as it expires from the history', async () => {
  const ledger = group()
  const devices = ['v1', 'v2', 'v3', null].map((version, at) => ({
    ...{ id: NODES[at], name: `on-${version}`, group: ledger.value.group, status: 'away', features: [] },
    layers: [{ layer: 'app', digest: version && image(version) }],
  })) as unknown as Member[]
  for (let next = 1; next <= 24; next++) {
    const { past, expiringBarriers } = await draftFor(ledger, `v${next}`, devices)
    const expired = !past.some(({ version }) => version === 'v2')
    expect(expiringBarriers, `v${next}`).toEqual(next < 15 ? undefined : [{ version: 'v2', expired, hosts: ['on-v1'] }])
    ledger.roll(`v${next}`, { lineage: past.map(each => ({ ...each, barrier: each.version === 'v2' })) })
  }
})
