import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { type Millis, seededRandom } from '../../../../protocol/index.ts'
import {
  createDrain,
  type DrainEffect,
  type DrainInput,
  type DrainIntent,
  genesis,
  type LedgerValue,
  type Permit,
  UNHEALTHY_HOLD_MS,
} from '../../../../rollout/index.ts'
import { NODES, NOW } from '../../ledger/fixtures.ts'

const node = NODES[0]!
const permit = (token: number, kind: Permit['kind'] = 'drain'): Permit => ({
  token,
  node,
  zone: 'z',
  kind,
  generation: 1,
  since: NOW,
})
const ledger = (...permits: Permit[]): DrainInput => ({
  type: 'ledger',
  value: { ...genesis('web', NODES.slice(0, 3)), permits } as LedgerValue,
})
const ORDER: DrainInput = { type: 'drain', reason: 'new disk', by: 'ab' }

/**
 * Drives a drain state machine whose disk writes complete at once. Each step returns the types of the resulting
 * effects, except disk writes and timers.
 */
function host(intent: DrainIntent | null = null) {
  const machine = createDrain({ node, intent, random: seededRandom(1) })
  let now = NOW as number
  let disk = intent
  const give = (input: DrainInput): string[] => {
    const effects: DrainEffect[] = [...machine.step(now as Millis, input)]
    const seen: string[] = []
    for (let effect = effects.shift(); effect !== undefined; effect = effects.shift()) {
      if (effect.type === 'persist') {
        disk = effect.intent
        if (effect.intent !== null) effects.push(...machine.step(now as Millis, { type: 'persisted' }))
      } else if (effect.type !== 'wakeAt') seen.push(effect.type)
      // A timer in the past would cause a busy loop.
      else expect(effect.at).toBeGreaterThan(now)
    }
    return seen
  }
  return {
    give,
    view: machine.view,
    disk: () => disk,
    later(long: number) {
      now += long
      return give({ type: 'wake' })
    },
  }
}

test('a host saves its permit before draining, and releases it once it is back in service and healthy', () => {
  const { give, view, disk, later } = host()
  expect(give(ORDER)).toEqual(['ask-permit'])
  expect(view().quiet).toBe(false)
  expect(give({ type: 'granted', permit: permit(7) })).toEqual(['leave'])
  expect([disk()!.act, disk()!.token, view().quiet]).toEqual(['leave', 7, true])
  expect(give({ type: 'left', answer: 'ok', reason: '' })).toEqual([])
  expect(disk()!.act).toBe('stay')
  expect(give({ type: 'undrain' })).toEqual(['return'])
  expect(view().quiet).toBe(true)
  expect(give({ type: 'returned' })).toEqual(['check-health'])
  expect(give({ type: 'looked', well: false, reason: 'it starts' })).toEqual([])
  expect(view()).toMatchObject({
    quiet: false,
    waitingFor: expect.stringMatching(/waiting to become healthy: it starts/),
  })
  expect(later(1_000)).toEqual(['check-health'])
  expect(give({ type: 'looked', well: true, reason: '' })).toEqual(['release'])
  expect(disk()!.act).toBe('release')
  expect(give({ type: 'released', gone: true, reason: '' })).toEqual([])
  expect([disk(), view().intent]).toEqual([null, null])
})

test('releases the permit after a timeout if the undrained host stays unhealthy', () => {
  const { give, later, disk } = host({ act: 'return', token: 7, since: NOW, reason: '', by: '', failure: '' })
  expect(later(0)).toEqual(['return'])
  expect(give({ type: 'returned' })).toEqual(['check-health'])
  expect(give({ type: 'looked', well: false, reason: 'layer app: refused' })).toEqual([])
  expect(later(UNHEALTHY_HOLD_MS - 1)).toEqual(['check-health'])
  expect(give({ type: 'looked', well: false, reason: 'layer app: refused' })).toEqual([])
  expect(later(1_000)).toEqual(['check-health'])
  expect(give({ type: 'looked', well: false, reason: 'layer app: refused' })).toEqual(['release'])
  expect(disk()).toMatchObject({
    act: 'release',
    failure: 'the host was still unhealthy after the drain ended: layer app: refused',
  })
})

test('retries a drain hook that reports "busy", and cancels an unfinished drain if the hook fails', () => {
  const { give, view, disk, later } = host()
  give(ORDER)
  give({ type: 'granted', permit: permit(7) })
  expect(give({ type: 'left', answer: 'busy', reason: 'a long request' })).toEqual([])
  expect(view().waitingFor).toBe('a long request')
  expect(later(15_000)).toEqual(['leave'])
  expect(give({ type: 'left', answer: 'failed', reason: 'exit 1' })).toEqual(['return'])
  expect(disk()).toMatchObject({ act: 'return', failure: 'exit 1' })
  const before = host({ act: 'stay', token: 7, since: NOW, reason: '', by: '', failure: '' })
  expect(before.later(0)).toEqual(['leave'])
  expect(before.give({ type: 'left', answer: 'failed', reason: 'exit 1' })).toEqual([])
  expect(before.disk()!.act).toBe('stay')
  expect(before.later(20_000)).toEqual(['leave'])
})

test('does not set a timer in the past while a disk write is pending', () => {
  const machine = createDrain({ node, intent: null, random: seededRandom(1) })
  const step = (now: number, input: DrainInput): DrainEffect[] => machine.step(now as Millis, input)
  step(NOW, ORDER)
  step(NOW, { type: 'granted', permit: permit(7) })
  expect(step(NOW, { type: 'persisted' })).toEqual([{ type: 'leave' }])
  step(NOW, { type: 'undrain' })
  step(NOW, ORDER)
  expect(step(NOW, { type: 'left', answer: 'busy', reason: '' })).toMatchObject([{ type: 'wakeAt' }])
  expect(step(NOW + 20_000, { type: 'wake' })).toEqual([])
  step(NOW + 20_000, { type: 'persisted' })
  expect(step(NOW + 20_000, { type: 'persisted' })).toEqual([{ type: 'leave' }])
})

test('a host that restarts while releasing its permit keeps releasing it and does not start a new drain', () => {
  const { give, later, disk } = host({ act: 'release', token: 7, since: NOW, reason: '', by: '', failure: '' })
  expect(later(0)).toEqual(['release'])
  expect(give(ORDER)).toEqual([])
  expect(give({ type: 'released', gone: false, reason: 'no quorum' })).toEqual([])
  expect(later(1_000)).toEqual(['release'])
  expect(disk()!.act).toBe('release')
})

test('a host releases a permit that has no matching drain, and a drained host switches to a newer permit', () => {
  const forgotten = host()
  expect(forgotten.give(ledger(permit(7)))).toEqual(['release'])
  const out = host({ act: 'stay', token: 7, since: NOW, reason: '', by: '', failure: '' })
  out.later(0)
  out.give({ type: 'left', answer: 'ok', reason: '' })
  out.give(ledger(permit(5, 'recover')))
  expect(out.disk()!.token).toBe(7)
  out.give(ledger(permit(900, 'recover')))
  expect(out.disk()!.token).toBe(900)
})

test('a host always records a drain on disk before starting it, and runs one step at a time', async () => {
  const inputs = fc.constantFrom<DrainInput>(
    ORDER,
    { type: 'undrain' },
    { type: 'granted', permit: permit(7) },
    { type: 'not-granted' },
    { type: 'left', answer: 'ok', reason: '' },
    { type: 'left', answer: 'failed', reason: '' },
    { type: 'left', answer: 'busy', reason: '' },
    { type: 'returned' },
    { type: 'looked', well: true, reason: '' },
    { type: 'released', gone: true, reason: '' },
    ledger(permit(7)),
    { type: 'wake' },
  )
  const answers: Record<string, readonly DrainInput['type'][]> = {
    leave: ['left'],
    return: ['returned'],
    'check-health': ['looked'],
    release: ['released'],
    'ask-permit': ['granted', 'not-granted'],
  }
  await fc.assert(
    fc.property(fc.array(inputs, { maxLength: 60 }), list => {
      const { give, disk, view, later } = host()
      const open = new Set<string>()
      for (const next of list) {
        const answered = Object.keys(answers).find(step => answers[step]!.includes(next.type))
        // Only deliver replies to outstanding requests.
        if (answered !== undefined && !open.delete(answered)) continue
        for (const step of [...give(next), ...later(20_000)]) {
          if (step !== 'ask-permit') expect([...open].filter(each => each !== 'ask-permit')).toEqual([])
          if (step === 'leave') expect(['leave', 'stay']).toContain(disk()?.act)
          if (step === 'release') expect([disk()?.act, view().quiet]).toEqual(['release', false])
          open.add(step)
        }
      }
    }),
    { numRuns: 500 },
  )
})
