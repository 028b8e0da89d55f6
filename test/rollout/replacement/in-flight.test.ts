import { expect, test } from 'vitest'
import { millis, seededRandom } from '../../../protocol/index.ts'
import { createReplacement, localGenesis, type ReplacementInput } from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { labels } from '../ledger/formats.ts'
import { grant, group } from '../ledger/group.ts'
import { stepper } from './stepper.ts'

/** Creates the replacement state machine for a host that is in no plan's roster. Each input advances the clock 10 s. */
function outsider(current: string | null) {
  const machine = createReplacement({
    node: NODES[6]!,
    layer: 'app',
    intent: null,
    random: seededRandom(1),
    current: current === null ? null : image(current),
  })
  let now = NOW
  const step = (input: ReplacementInput) => {
    now = millis(now + 10_000)
    return machine.step(now, input).map(({ type }) => type)
  }
  const observe = (ledger: ReturnType<typeof group>) =>
    step({ type: 'ledger', value: ledger.value, plans: knownPlans, host: labels })
  const prepare = (version: string) => {
    step({ type: 'staged', image: image(version) })
    step({ type: 'ready', answer: 'ok', reason: '' })
    return step({ type: 'wake' })
  }
  return { step, observe, prepare }
}

test('does not request a permit while another request is in flight, even if the target image changes', () => {
  const { step, observe, prepare } = outsider('v1')
  const ledger = group().roll('v1').roll('v2')
  observe(ledger)
  expect(prepare('v2')).toContain('ask-permit')
  observe(ledger.roll('v3'))
  expect(prepare('v3')).not.toContain('ask-permit')
  step({ type: 'not-granted', refusal: 'no-quorum', reason: '' })
  expect(step({ type: 'wake' })).toContain('ask-permit')
})

test('if a second image is deployed during the initial install, switching to it requires a permit', () => {
  const { step, observe, prepare } = outsider(null)
  const ledger = group().roll('v1')
  observe(ledger)
  expect(step({ type: 'staged', image: image('v1') })).toContain('flip')
  expect(observe(ledger.roll('v2'))).not.toContain('stage')
  expect(step({ type: 'flipped', image: image('v1') })).toContain('stage')
  expect(prepare('v2')).toContain('ask-permit')
})

test.each([
  ["the group's ledger", {}],
  [
    'a local ledger with a higher version',
    { version: 1_000, nextToken: localGenesis('web', NODES[0]!).value.nextToken },
  ],
])('a drained host does not switch images if it receives a newer plan while reading %s', (_, differences) => {
  const ledger = group().roll('v1').start('v2').act(grant(NODES[0]!))
  const value = { ...ledger.value, ...differences }
  const { machine, step, observe } = stepper()
  step({ type: 'ledger', value, plans: knownPlans, host: labels })
  step({ type: 'staged', image: image('v2') })
  step({ type: 'ready', answer: 'ok', reason: '' })
  step({ type: 'granted', permit: value.permits[0]! })
  step({ type: 'intent-persisted' })
  expect(step({ type: 'drained', answer: 'ok', reason: '' })).toEqual(['reread'])

  observe(ledger.order('abort').start('v3'))
  expect(step({ type: 'reread', asked: NOW, value })).toEqual(['undrain'])
  expect(machine.view().waitingFor).toContain('a newer plan has superseded the plan for this update')
})

test('nothing is done under a permit until its intent is on disk, whatever answers arrive meanwhile', () => {
  const { step, observe } = stepper()
  const ledger = group().roll('v1').start('v2')
  observe(ledger)
  step({ type: 'staged', image: image('v2') })
  step({ type: 'ready', answer: 'ok', reason: '' })
  expect(step({ type: 'granted', permit: ledger.act(grant(NODES[0]!)).value.permits[0]! })).toEqual(['persist-intent'])
  expect(step({ type: 'drained', answer: 'ok', reason: '' })).toEqual([])
  expect(step({ type: 'intent-not-persisted', reason: 'the disk is full' })).toEqual([])
  expect(step({ type: 'wake' }, 1_000)).toEqual(['persist-intent'])
  expect(step({ type: 'intent-persisted' }, 1_000)).toEqual(['drain'])
})
