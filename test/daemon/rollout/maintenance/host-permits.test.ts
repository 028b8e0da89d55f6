import { expect, onTestFinished, test } from 'vitest'
import { createHostLock } from '../../../../daemon/rollout/host-lock.ts'
import { createDrains } from '../../../../daemon/rollout/maintenance/drains.ts'
import { createHostPermits } from '../../../../daemon/rollout/maintenance/host-permits.ts'
import { createReboots } from '../../../../daemon/rollout/maintenance/reboots.ts'
import { seededRandom } from '../../../../protocol/index.ts'
import { isRefusal, type LedgerAction } from '../../../../rollout/index.ts'
import { NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { grant, group } from '../../../rollout/ledger/group.ts'
import { quiet, soon } from '../../network/support.ts'

const node = NODES[0]!
const nothing = async () => undefined

/**
 * Creates a host that runs `app` and `db`. The ledger granted it a permit when it ran only `app`, but the host never
 * received the reply.
 */
function hostWithEarlierPermit(purpose: object, lostFile?: string) {
  const ledger = group().roll('v1').roll('db1', { layer: 'db' })
  const beforeGrant = ledger.value
  ledger.act(grant(node, { ...purpose, apps: ['app'] }))
  async function propose(_group: string, action: LedgerAction) {
    const refusal = ledger.attempt(action)
    return isRefusal(refusal)
      ? { type: 'refused', refusal, value: ledger.value }
      : { type: 'committed', value: ledger.act(action).value }
  }
  const context = {
    network: { self: node },
    labels: () => ({ group: 'web' }),
    directory: { members: () => ({ firstSync: () => 'done', refresh() {} }), notServingByApp: () => [] },
    dataDir: { readFile: nothing, writeDurably: nothing, damage: { hasLost: (file: string) => file === lostFile } },
    audit: { note: nothing },
    now: () => NOW,
    random: seededRandom(1),
    log: quiet,
  } as never
  const layers = ['app', 'db'].map(name => ({
    name,
    isGone: () => false,
    status: () => ({}),
    drain: async () => ({ answer: 'ok' }),
  }))
  const groups = { propose, known: () => ledger.value } as never
  const init = {
    groups,
    layers,
    permits: createHostPermits(context, { name: 'web-1', zone: 'z' }, groups, layers as never),
    hostLock: createHostLock(),
    evacuation: { pending: () => [] },
    downtime: { drain: async () => [] },
    quiesce: nothing,
    onChange: nothing,
  } as never
  return { ledger, beforeGrant, context, init }
}

test('a reboot does not reuse a permit that was granted before an app was added to the host', async () => {
  const { ledger, context, init } = hostWithEarlierPermit({ reboot: 'zincati' })
  const reboots = await createReboots(context, init)
  await expect(reboots.lock('zincati', soon())).rejects.toThrow('reboot permit was granted; try again')
  await reboots.lock('zincati', soon())
  expect(ledger.value.permits).toMatchObject([{ kind: 'reboot', apps: ['app', 'db'] }])
})

test('a drain does not reuse a permit that was granted before an app was added to the host', async () => {
  const { ledger, context, init } = hostWithEarlierPermit({ drain: true })
  const drains = await createDrains(context, init)
  onTestFinished(() => drains.stop())
  await expect(drains.drain('new disk', '', soon())).rejects.toThrow('as the drain was starting; try again')
  await expect.poll(() => ledger.value.permits).toEqual([])
})

test('a host that lost the record of its drain stays drained, even if it first sees a ledger from before the drain', async () => {
  const { ledger, beforeGrant, context, init } = hostWithEarlierPermit({ drain: true }, 'state/drain')
  const drains = await createDrains(context, init)
  onTestFinished(() => drains.stop())
  drains.observe(beforeGrant)
  drains.observe(ledger.value)
  await expect.poll(() => drains.report()?.act).toBe('stay')
  expect(ledger.value.permits).toMatchObject([{ kind: 'drain' }])
})

test('a host that lost the record of a drain is not drained by the permit of a later request that failed', async () => {
  const { ledger, context, init } = hostWithEarlierPermit({ drain: true }, 'state/drain')
  const drains = await createDrains(context, init)
  onTestFinished(() => drains.stop())
  const withPermit = ledger.value
  await expect(drains.drain('new disk', '', soon())).rejects.toThrow('try again')
  await expect.poll(() => drains.report()).toBeNull()
  drains.observe(withPermit)
  expect(drains.isQuiet()).toBe(false)
})
