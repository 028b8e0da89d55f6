import { describe, expect, test } from 'vitest'
import { nextMove } from '../../../../rollout/replacement/target.ts'
import { image, knownPlans, later, NODES, NOW } from '../fixtures.ts'
import { attempt, labels } from '../formats.ts'
import { type Group, grant, group } from '../group.ts'

const [a, b, c, d] = NODES

function stalled(ledger: Group = group().roll('v1').start('v2').step(a)): Group {
  ledger.value = attempt(ledger.value, { type: 'stall', reason: '', now: later(3_600_000) })
  expect(ledger.app().phase).toBe('paused')
  return ledger
}

const moveOf = (ledger: Group) =>
  nextMove({
    now: NOW,
    app: ledger.app(),
    plans: knownPlans,
    node: b,
    rosterId: b,
    host: labels,
    current: image('v1'),
    failing: false,
    removable: true,
    reinstall: null,
    consent: null,
  })

describe('a rollout that stalled while waiting for a host to request its permit', () => {
  test('the rollout resumes and completes once the host requests its permit', () => {
    const ledger = stalled()
    expect(moveOf(ledger)).toMatchObject({ type: 'replace', wanted: { open: true } })
    expect(ledger.act(grant(b)).app().phase).toBe('rolling')
    expect(ledger.release(b, 'app').step(c).app().phase).toBe('done')
  })

  test('a stalled rollout completes when the remaining hosts are skipped or already have the image', () => {
    expect(
      stalled()
        .act({ type: 'skip', nodes: [b, c], generation: 2 })
        .app().phase,
    ).toBe('done')
    const ledger = stalled()
    for (const node of [b, c]) ledger.act({ type: 'already', node, generation: 2, image: image('v2') })
    expect(ledger.app().phase).toBe('done')
  })

  test('a resume order after completion is a no-op, but is refused for a rollout that never stalled', () => {
    const ledger = stalled().finish()
    expect(ledger.attempt({ type: 'resume', reason: '' })).toMatchObject({ refused: 'unchanged' })
    expect(ledger.roll('v3').attempt({ type: 'resume', reason: '' })).toMatchObject({ refused: 'phase' })
  })

  test('a stalled rollout completes when its last pending host is written off', () => {
    const ledger = stalled(group().roll('v1').start('v2').step(a).step(b))
    expect(ledger.act({ type: 'write-off', node: c, reason: 'gone' }).app().phase).toBe('done')
  })

  test('a stalled rollback resumes and completes once the host requests its permit', () => {
    const ledger = stalled(group().roll('v1').start('v2').step(a).order('undo'))
    expect(ledger.step(a).app().phase).toBe('rolled-back')
  })

  test('an unhealthy host outside the roster can still get a permit to update', () => {
    expect(stalled().act(grant(d, { converge: 'app', failing: true })).value.permits).toMatchObject([{ node: d }])
  })

  test('a stalled rollout stays paused when a host is drained', () => {
    expect(
      stalled()
        .act(grant(d, { drain: true }))
        .app().phase,
    ).toBe('paused')
  })

  test.each([
    ['an operator has paused it too', () => stalled().order('pause')],
    ['its ledger has the old format', () => stalled(group('legacy').roll('v1').start('v2').step(a))],
  ])('grants no permit if %s', (_, make) => {
    const ledger = make()
    expect(moveOf(ledger)).toMatchObject({ wanted: { open: false } })
    expect(ledger.attempt(grant(b))).toMatchObject({ refused: 'phase' })
  })
})
