import { expect, test } from 'vitest'
import {
  type Digest,
  LIMITS,
  type NodeId,
  nodeIdOf,
  type PublicKey,
  recoverySchema,
} from '../../../../protocol/index.ts'
import {
  countOverflow,
  decodeValue,
  draftRecovery,
  encodeValue,
  isDenied,
  isWrittenOff,
  type LedgerAction,
  type LedgerValue,
  recovered,
} from '../../../../rollout/index.ts'
import { deny } from '../../../../rollout/ledger/rules/exclusions.ts'
import { image, NODES, NOW, plan } from '../fixtures.ts'
import { applied, attempt, ledgerWith } from '../formats.ts'

const DAYS = 3_653
/** Returns a well-formed node ID without a real key, because deriving thousands of keys is slow. */
const host = (day: number): NodeId => nodeIdOf(image(`host ${day}`) as string as PublicKey)
const empty: LedgerValue = ledgerWith({ app: image('v1') }, 'legacy')
const planOf = (digest: Digest, generation: number, rest: Parameters<typeof plan>[0] = {}) =>
  plan({ image: digest, generation, previous: image('v1'), ...rest })
const start = (signed: ReturnType<typeof plan>): LedgerAction => ({ type: 'start', plan: signed, now: NOW })
const writeOff = (node: NodeId): LedgerAction => ({ type: 'write-off', node, reason: 'gone', now: NOW })
const grant = (node: NodeId): LedgerAction => ({ type: 'grant', node, zone: 'z', unavailable: [], now: NOW })

function failRollout(value: LedgerValue, digest: Digest): LedgerValue {
  const signed = planOf(digest, value.generation + 1)
  const granted = applied(applied(value, start(signed)), grant(NODES[0]!))
  const { node, token } = granted.permits[0]!
  return applied(granted, { type: 'release', node, token, outcome: 'rolledback', reason: 'unhealthy', now: NOW })
}

/**
 * Builds a ledger with ten years of history: one write-off and one denied image per day. The first and last 100 images
 * are denied by failed rollouts; the rest are denied directly.
 */
function tenYears(): LedgerValue {
  let value = empty
  for (let day = 0; day < DAYS; day++) {
    value = applied(value, writeOff(host(day)))
    const bad = image(`bad ${day}`)
    value = day < 100 || day >= DAYS - 100 ? failRollout(value, bad) : { ...value, ...deny(value, bad) }
  }
  return decodeValue(encodeValue(value))
}
const aged = tenYears()

function expectNothingForgotten(value: LedgerValue): void {
  const days = Array.from({ length: DAYS }, (_, day) => day)
  expect(days.filter(day => !isDenied(value, image(`bad ${day}`)) || !isWrittenOff(value, host(day)))).toEqual([])
  expect(days.filter(day => isDenied(value, image(`good ${day}`)) || isWrittenOff(value, host(DAYS + day)))).toEqual([])
}

test('retains every denylisted image and written-off host after ten years of daily failures', () => {
  expectNothingForgotten(aged)
  expect(countOverflow(aged)).toEqual({ denied: DAYS - 64, fenced: DAYS - 256 })
})

test('caps the lists of denylisted images and written-off hosts at the sizes that fleetd 0.1 accepts', () => {
  expect(aged.denied).toEqual(Array.from({ length: 64 }, (_, at) => image(`bad ${DAYS - 64 + at}`)))
  expect(aged.fenced).toEqual(Array.from({ length: 256 }, (_, at) => host(DAYS - 256 + at)))
  expect(failRollout(applied(empty, writeOff(host(0))), image('bad'))).not.toHaveProperty('overflow')
})

test('still rejects the oldest denied image and written-off host after their lists overflow', () => {
  const next = aged.generation + 1
  const run = (signed: ReturnType<typeof plan>) => attempt(aged, start(signed))
  expect(run(planOf(image('bad 0'), next))).toMatchObject({ refused: 'denied' })
  expect(run(planOf(image('bad 0'), next, { force: true }))).toMatchObject({ generation: next })
  expect(run(planOf(image('good'), next, { roster: [NODES[0]!, host(0)] }))).toMatchObject({ refused: 'fenced' })
  expect(attempt(aged, { ...grant(host(0)), drain: true } as LedgerAction)).toMatchObject({
    refused: 'fenced',
  })
})

test('a ledger recovery encoded as JSON keeps all denylisted images and written-off hosts', () => {
  const lost = NODES.slice(1, 3)
  const draft = draftRecovery(aged, { voters: [NODES[0]!], lost, members: [], planned: 0, now: NOW, chance: 1 })
  expectNothingForgotten(recovered(recoverySchema.parse(JSON.parse(JSON.stringify(draft)))))
})

test('a full ledger refuses to write off hosts, start plans or grant permits, but can still end its rollout', () => {
  const roster = Array.from({ length: 200 }, (_, at) => host(100_000 + at))
  const signed = planOf(image('last'), aged.generation + 1, { roster, maxUnavailable: 200 })
  let value = applied(aged, start(signed))
  const fill = (actionOf: (at: number) => LedgerAction): void => {
    for (let at = 0; ; at++) value = applied(value, actionOf(at))
  }
  expect(() => fill(at => writeOff(host(10_000 + at)))).toThrow(/ledger of group web is full/)
  expect(() => fill(at => grant(roster[at]!))).toThrow(/ledger of group web is full/)
  expect(value.permits.length).toBeGreaterThan(10)

  const reason = '語'.repeat(LIMITS.reason)
  value = applied(value, { type: 'abort', reason, now: NOW })
  value = applied(value, { type: 'write-off', node: roster[0]!, reason, now: NOW })
  const next = planOf(image('next'), value.generation + 1)
  expect(() => applied(value, start(next))).toThrow(/is full/)
  expectNothingForgotten(decodeValue(encodeValue(applied(value, { type: 'reconfigure', voters: NODES }))))
})

test('rejects a plan for a 257th layer', () => {
  const targets = Object.fromEntries(Array.from({ length: 256 }, (_, at) => [`layer-${at}`, image('v1')]))
  const run = (signed: ReturnType<typeof plan>) => attempt({ ...empty, targets }, start(signed))
  expect(run(plan({ layer: 'another' }))).toMatchObject({ reason: expect.stringContaining('256 layers') })
  expect(run(plan({ layer: 'layer-0', previous: image('v1') }))).toMatchObject({ generation: 1 })
})
