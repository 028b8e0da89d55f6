import { expect, test } from 'vitest'
import type { NodeId } from '../../../protocol/index.ts'
import type { ReplacementInput } from '../../../rollout/index.ts'
import { image, later, NODES, NOW } from '../ledger/fixtures.ts'
import { type Group, group, placedOn } from '../ledger/group.ts'
import { stepper } from './stepper.ts'

const [a, b] = NODES as [NodeId, NodeId]
const moved = () => group().roll('v1', placedOn(a)).roll('v1', placedOn(b))
const movedBack = () =>
  moved().act({ type: 'assign', app: 'app', placement: placedOn(a).placement!, from: [b], to: [a] })
const failedOver = (ledger: Group) =>
  ledger.act({ type: 'assign', app: 'app', placement: ledger.app().placement, from: [a], to: [b] })
const failed = () => group().start('v1', { onFailure: 'stop' }).step(a).step(b, 'rolledback')
const read = (ledger: Group | null): ReplacementInput => ({ type: 'reread', asked: NOW, value: ledger?.value ?? null })

test.each([
  ['is placed elsewhere', moved()],
  [
    'failed over during a rollout that is paused',
    failedOver(
      group()
        .roll('v1', placedOn(a))
        .start('v2', { roster: [a] })
        .order('pause'),
    ),
  ],
  ['failed in its first rollout', failed()],
  ['failed again with another image', failed().start('v2', { onFailure: 'stop' }).step(b, 'rolledback')],
])('if an app %s, the host confirms this with a quorum and removes the app without a permit', (_, ledger) => {
  const { machine, step, observe } = stepper()
  expect(observe(ledger)).toEqual(['reread'])
  expect(step(read(ledger))).toEqual(['remove'])
  expect(step({ type: 'removed' })).toEqual([])
  expect(machine.view()).toMatchObject({ stage: 'idle', current: null })
})

test('a host keeps the release that it installed in an aborted rollout if the next rollout fails elsewhere', () => {
  const aborted = group().start('v1').step(a).step(b, 'rolledback').order('abort')
  expect(stepper().observe(aborted.start('v2', { onFailure: 'stop' }).step(b, 'rolledback'))).toEqual([])
})

test('keeps an app running until the plan that moves it to another host is done', () => {
  expect(stepper().observe(group().roll('v1', placedOn(a)).start('v1', placedOn(b)))).toEqual([])
})

test('postpones removing an app and retries the ledger read when there is no quorum', () => {
  const { step, observe } = stepper()
  observe(moved())
  expect(step(read(null))).toEqual([])
  expect(step({ type: 'wake' }, 60_000)).toEqual(['reread'])
  expect(step(read(moved()), 60_000)).toEqual([])
})

test("cancels an app's removal if a quorum read shows that it was moved back to this host", () => {
  const { machine, step, observe } = stepper()
  observe(moved())
  expect(step(read(movedBack()))).toEqual([])
  expect(machine.view()).toMatchObject({ stage: 'idle', current: image('v1') })
})

test('a stale ledger read neither triggers nor cancels the pending removal of an app', () => {
  const { step, observe } = stepper()
  const movedAgain = failedOver(movedBack())
  observe(moved())
  observe(movedAgain)
  expect(step(read(movedBack()))).toEqual([])
  expect(step({ type: 'wake' }, 60_000)).toEqual(['reread'])
  expect(step({ type: 'reread', asked: later(60_000), value: movedAgain.value }, 60_000)).toEqual(['remove'])
})

test('removes an app that was reassigned to another host while this daemon was starting', () => {
  const { step, observe } = stepper(true, { act: 'release', token: 1, outcome: 'ok', reason: '' })
  const before = group().roll('v1', placedOn(a))
  expect(observe(before)).toEqual(['reread'])
  observe(moved())
  expect(step(read(before))).toEqual(['persist-intent', 'reread'])
  expect(step(read(moved()))).toEqual(['remove'])
})

test('a removal that has begun is retried and completed before the app is installed again', () => {
  const { step, observe } = stepper()
  observe(moved())
  step(read(moved()))
  step({ type: 'remove-failed', reason: 'the disk is full' })
  expect(observe(movedBack())).toEqual([])
  expect(step({ type: 'wake' }, 60_000)).toEqual(['remove'])
  expect(step({ type: 'removed' }, 60_000)).toEqual(['stage'])
})

test('after a replica move is undone, the destination host stops the app and reports completion', () => {
  const ledger = group().roll('v1', placedOn(b)).start('v1', placedOn(a, b)).step(a).order('undo')
  const { step, observe } = stepper()
  observe(ledger)
  expect(step(read(ledger))).toEqual(['remove'])
  expect(step({ type: 'removed' })).toEqual(['already'])
})

test("never removes a layer that is defined in the host's configuration", () => {
  expect(stepper(false).observe(moved())).toEqual([])
})

test('a host in a protected group waits for operator consent before removing an app', () => {
  const { step, observe } = stepper()
  const consent = { until: NOW, plan: null, ask: 'fleetctl node consent' }
  step({ type: 'consent', consent })
  expect(observe(moved())).toEqual([])
  expect(step({ type: 'consent', consent: { ...consent, until: later(1_000) } })).toEqual(['reread'])
})

test("a host that is assigned a replica installs the app even if the plan's selector excludes it", () => {
  const { step, observe } = stepper()
  step({ type: 'removed' })
  const ledger = group().roll('v1', { ...placedOn(b), select: [['rack', 'b']] })
  expect(observe(ledger)).toEqual([])
  expect(
    observe(ledger.act({ type: 'assign', app: 'app', placement: placedOn(a).placement!, from: [b], to: [a] })),
  ).toEqual(['stage'])
})
