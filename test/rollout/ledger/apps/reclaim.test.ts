import { describe, expect, test } from 'vitest'
import { seededRandom } from '../../../../protocol/index.ts'
import { isRefusal } from '../../../../rollout/index.ts'
import { stepper } from '../../replacement/stepper.ts'
import { later, NODES } from '../fixtures.ts'
import { attempt } from '../formats.ts'
import { type Group, grant, group } from '../group.ts'

const [a, b, c] = NODES
const reclaim = ({ value }: Group, node) => ({
  type: 'reclaim',
  node,
  tokens: value.permits.filter(permit => permit.node === node).map(({ token }) => token),
})
const holding = (ledger = group()) => ledger.roll('v1').start('v2').act(grant(a))

test("reclaiming a host's permit, even repeatedly, does not write off the host or denylist the image", () => {
  const ledger = holding()
  ledger.act(reclaim(ledger, a)).step(a).act(reclaim(ledger, a)).act(reclaim(ledger, a)).finish()
  expect(ledger.app()).toMatchObject({ phase: 'done', denied: [], fenced: [] })
})

test("a delayed request to reclaim a permit does not release the host's newer permit", () => {
  const ledger = holding()
  const delayed = reclaim(ledger, a)
  expect(ledger.act(delayed).act(grant(a)).attempt(delayed)).toMatchObject({ refused: 'stale' })
})

test('a ledger in the legacy format refuses to take a permit back from its holder', () => {
  const ledger = holding(group('legacy'))
  expect(ledger.attempt(reclaim(ledger, a))).toMatchObject({ refused: 'phase' })
})

test.each([1, 2])('with max-unavailable %i, a bad image crashes at most twice that many hosts', k => {
  for (let seed = 0; seed < 30; seed++) {
    const random = seededRandom(seed)
    const ledger = group().roll('v1').start('v2', { roster: NODES, maxUnavailable: k })
    const [killed, failed] = [new Set(), new Set()]
    for (let step = 0; step < 200; step++) {
      const node = random.pick(NODES)
      const request = grant(node, { unavailable: [...failed].map(each => ({ node: each, zone: 'z' })) })
      if (failed.delete(node)) ledger.act(reclaim(ledger, node))
      if (killed.has(node) || isRefusal(ledger.attempt(request))) continue
      ledger.act(request)
      if (random.int(2) === 0) ledger.release(node, 'app')
      for (const set of [killed, failed]) set.add(node)
    }
    expect(killed.size).toBeLessThanOrEqual(2 * k)
    expect(ledger.app()).toMatchObject({ reason: { code: 'hosts-lost' }, denied: [] })
  }
})

test("a surviving host removes a new app if too many hosts die during the app's first rollout", () => {
  const ledger = group().start('v1', { onFailure: 'stop' }).step(a)
  for (const node of [b, c]) ledger.act(grant(node)).act(reclaim(ledger, node))
  const { machine, observe } = stepper()
  observe(ledger)
  expect(machine.view().stage).toBe('removing')
})

test('rolls back without denying the image once all canaries are lost during the soak', () => {
  const canaries = { roster: NODES, strategy: 'canary', canary: 2, soak: 600_000, maxUnavailable: 2 }
  const ledger = group().roll('v1').start('v2', canaries).step(a).step(b)
  expect(ledger.act(reclaim(ledger, a)).app().phase).toBe('soaking')
  ledger.act(reclaim(ledger, b))
  expect(ledger.app()).toMatchObject({ phase: 'reversing', reason: { code: 'hosts-lost' }, denied: [] })
})

test('does not count lost hosts that never ran the image as failures', () => {
  const ledger = holding()
  expect(ledger.act(reclaim(ledger, b)).act(reclaim(ledger, c)).app().phase).toBe('rolling')
})

describe.each([
  ['reclaimed', (ledger: Group) => ledger.act(reclaim(ledger, a))],
  ['released', (ledger: Group) => ledger.release(a, 'app')],
])('when the permit that blocks a rollout is %s', (_, end) => {
  const stalled = () => {
    const ledger = holding()
    ledger.value = attempt(ledger.value, { type: 'stall', reason: '', now: later(3_600_000) })
    expect(ledger.app().phase).toBe('paused')
    return ledger
  }

  test('a stalled rollout resumes', () => expect(end(stalled()).app().phase).toBe('rolling'))

  test('a rollout that an operator paused stays paused', () =>
    expect(end(stalled().order('pause')).app().phase).toBe('paused'))
})
