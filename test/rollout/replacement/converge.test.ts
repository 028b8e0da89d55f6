import { describe, expect, test } from 'vitest'
import { millis, seededRandom } from '../../../protocol/index.ts'
import { createReplacement, type ReplacementEffect, type ReplacementInput } from '../../../rollout/index.ts'
import { image, knownPlans, NODES, NOW } from '../ledger/fixtures.ts'
import { labels, view } from '../ledger/formats.ts'
import { group } from '../ledger/group.ts'

const node = NODES[6]!
const MINUTE = 60_000

/** Creates a host that no plan lists. It runs `version` although the group has rolled out v2, and v2 fails on it. */
function straggler(version: string | null = 'v1') {
  const current = version === null ? null : image(version)
  const ledger = group().roll('v1').roll('v2')
  const machine = createReplacement({ node, layer: 'app', current, intent: null, random: seededRandom(1) })
  const pending: ReplacementEffect[] = []
  const done: (ReplacementEffect & { now: number })[] = []
  let now = NOW
  let wakeAt = Number.POSITIVE_INFINITY

  function input(next: ReplacementInput): void {
    for (const effect of machine.step(now, next))
      if (effect.type === 'wakeAt') wakeAt = effect.at
      else pending.push(effect)
  }
  const observe = (): ReplacementInput => ({ type: 'ledger', value: ledger.value, plans: knownPlans, host: labels })
  function answers(effect: ReplacementEffect): ReplacementInput[] {
    switch (effect.type) {
      case 'stage':
        return [{ type: 'staged', image: effect.image }]
      case 'ask-ready':
        return [{ type: 'ready', answer: 'ok', reason: '' }]
      case 'ask-permit':
        ledger.act({ type: 'grant', node, zone: 'z', unavailable: [], converge: 'app' })
        return [{ type: 'granted', permit: ledger.value.permits[0]! }]
      case 'persist-intent':
        return effect.intent === null ? [] : [{ type: 'intent-persisted' }]
      case 'drain':
        return [{ type: 'drained', answer: 'ok', reason: '' }]
      case 'reread':
        return [{ type: 'reread', asked: effect.asked, value: ledger.value }]
      case 'flip':
        return [
          { type: 'flipped', image: effect.image },
          { type: 'health', health: effect.image === image('v1') ? 'passing' : 'failing', reason: 'http 500' },
        ]
      case 'check-contact':
        return [{ type: 'contact-checked', isCutOff: false }]
      case 'release':
        ledger.act({ ...effect, node })
        return [{ type: 'released' }, observe()]
      default:
        return []
    }
  }
  /** Runs the machine's effects for `ms` of virtual time, or until the next effect has the type `before`. */
  function run(ms: number, before?: ReplacementEffect['type']): void {
    const end = now + ms
    while (done.length < 1_000 && (pending.length > 0 || wakeAt <= end)) {
      if (before !== undefined && pending[0]?.type === before) return
      const effect = pending.shift()
      if (effect === undefined) {
        now = millis(Math.max(now, wakeAt))
        wakeAt = Number.POSITIVE_INFINITY
        input({ type: 'wake' })
      } else {
        done.push({ ...effect, now })
        for (const answer of answers(effect)) input(answer)
      }
    }
  }
  input({ type: 'health', health: 'passing', reason: '' })
  input(observe())
  return { ledger, machine, input, run, pending, all: (type: string) => done.filter(effect => effect.type === type) }
}

test('a host that fails to catch up to the target image rolls back and retries with increasing backoff', () => {
  const host = straggler()
  host.run(120 * MINUTE)
  expect(host.all('drain').map(({ now }) => Math.floor((now - NOW) / MINUTE))).toEqual([0, 10, 50])
  expect(view(host.ledger.value)).toMatchObject({ permits: [], phase: 'done', denied: [] })
  expect(host.machine.view()).toMatchObject({
    current: image('v1'),
    waitingFor: expect.stringMatching(/failed 3 times; retrying at/),
  })
})

describe('a host that leaves', () => {
  test.each(['ask-permit', 'persist-intent', 'drain', 'reread', 'flip'] as const)(
    'leaving during %s releases the permit once and stops the update',
    step => {
      const host = straggler()
      host.run(MINUTE, step)
      host.input({ type: 'leaving' })
      host.run(120 * MINUTE)
      expect(host.all('ask-permit')).toHaveLength(1)
      expect(host.all('release')).toMatchObject([{ outcome: 'skipped' }])
      expect(host.all('flip')).toHaveLength(step === 'flip' ? 1 : 0)
      expect(host.ledger.value.permits).toEqual([])
      expect(host.machine.view().needsNoPermit).toBe(true)
    },
  )

  test('does not release its permit until it has saved its intent to release it to disk', () => {
    const host = straggler()
    host.run(MINUTE, 'persist-intent')
    host.input({ type: 'leaving' })
    host.input({ type: 'intent-persisted' })
    expect(host.pending.map(({ type }) => type)).not.toContain('release')
  })

  test('releases a permit that the ledger granted even though the reply never reached the host', () => {
    const host = straggler()
    host.input({ type: 'leaving' })
    host.ledger.act({ type: 'grant', node, zone: 'z', unavailable: [], converge: 'app' })
    host.input({ type: 'forgotten', permit: host.ledger.value.permits[0]! })
    host.run(MINUTE)
    expect(host.ledger.value.permits).toEqual([])
  })
})

describe('a permit that is granted after its request timed out', () => {
  type Host = ReturnType<typeof straggler>
  function grantLate(host: Host): void {
    host.ledger.act({ type: 'grant', node, zone: 'z', unavailable: [], converge: 'app' })
    host.input({ type: 'forgotten', permit: host.ledger.value.permits[0]! })
  }
  /** Returns a step that intercepts the next effect of this type and replies with `input`, or never replies. */
  const answer = (type: ReplacementEffect['type'], input?: ReplacementInput) => (host: Host) => {
    host.run(MINUTE, type)
    host.pending.shift()
    if (input !== undefined) host.input(input)
    host.run(0)
  }
  const conditions = { requires: { base: image('v3') }, reversible: true }
  const needsBase = answer('stage', { type: 'staged', image: image('v2'), conditions })
  const failsToFetch = answer('stage', { type: 'stage-failed', image: image('v2'), reason: 'no peer has it' })

  test.each([
    ['backs off after a failed attempt', 'v1', (host: Host) => host.run(5 * MINUTE)],
    ['is fetching', 'v1', answer('stage')],
    ['cannot fetch', 'v1', failsToFetch],
    ['waits for its ready hook', 'v1', answer('ask-ready', { type: 'ready', answer: 'busy', reason: '' })],
    ['waits for another layer', 'v1', needsBase],
    ['is empty and cannot fetch', null, failsToFetch],
    ['is empty and waits for another layer', null, needsBase],
  ])('a permit that arrives late is released if the layer %s', (_, current, holdUp) => {
    const host = straggler(current)
    holdUp(host)
    grantLate(host)
    host.run(0, 'stage')
    expect(host.ledger.value.permits).toEqual([])
    expect(host.pending[0]?.type).toBe('stage')
  })

  test.each([
    ['used if it covers the apps of the repeated request', ['app'], 'replace'],
    ['released if the host has got another app since', ['app', 'db'], 'release'],
  ])('when the host requests a permit again, the earlier permit is %s', (_, apps, act) => {
    const host = straggler()
    host.run(MINUTE, 'ask-permit')
    host.ledger.act({ type: 'grant', node, zone: 'z', unavailable: [], converge: 'app' })
    host.input({ type: 'granted', permit: { ...host.ledger.value.permits[0]!, apps: ['app'] }, apps })
    expect(host.pending.find(({ type }) => type === 'persist-intent')).toMatchObject({ intent: { act } })
  })

  test('receiving the permit late does not cut the retry backoff short', () => {
    const host = straggler()
    host.run(5 * MINUTE)
    grantLate(host)
    host.run(MINUTE)
    expect(host.all('drain')).toHaveLength(1)
  })

  test.each([
    ['is about to ask again', 'v1', answer('ask-permit', { type: 'not-granted', refusal: 'no-quorum', reason: '' })],
    ['has asked again', 'v1', answer('ask-permit')],
    ['is starting its first image', null, answer('flip')],
  ])('a late permit does not interrupt a host that %s', (_, current, advance) => {
    const host = straggler(current)
    advance(host)
    grantLate(host)
    expect(host.pending).toEqual([])
  })
})

test('a host does not install an image whose rollout was undone, even if the undo was aborted', () => {
  const host = straggler()
  host.ledger.order('undo').order('abort')
  host.input({ type: 'ledger', value: host.ledger.value, plans: knownPlans, host: labels })
  host.run(MINUTE)
  expect(host.all('flip')).toEqual([])
})

test('a host stops catching up to an image when a newer rollout of that image is undone', () => {
  const host = straggler()
  host.input({ type: 'health', health: 'failing', reason: 'http 500' })
  host.run(MINUTE, 'reread')
  host.ledger.start('v2').order('undo')
  host.run(0)
  expect([host.all('flip').length, host.all('undrain').length]).toEqual([0, 1])
})
