import { expect, test } from 'vitest'
import { millis } from '../../../protocol/index.ts'
import { genesis } from '../../../rollout/index.ts'
import { nextMove } from '../../../rollout/replacement/target.ts'
import { image, NODES, NOW, plan } from '../ledger/fixtures.ts'

test('a host that joined after a rollout that was undone since is told why it stays on its image', () => {
  const update = plan({ previous: image('v1') })
  const [node] = NODES.slice(-1) as [(typeof NODES)[number]]
  const roster = update.body.roster.filter(each => each !== node)
  const late = { ...update, body: { ...update.body, roster } }
  const value = {
    ...genesis('web', NODES.slice(0, 3)),
    plan: late.id,
    phase: 'rolled-back' as const,
    reason: 'the canary failed',
  }
  const situation = { now: NOW, node, seat: node, layer: late.body.layer, value, plan: late, mark: null, consent: null }
  const reasonOf = (current: typeof late.body.image) =>
    (nextMove({ ...situation, current } as never) as { reason: string }).reason
  expect(reasonOf(late.body.image)).toMatch(/was later rolled back; the layer's next rollout will update it/)
  expect(reasonOf(image('v1'))).toBe('the canary failed')
})

test.each([
  ['done', 'v2'],
  ['rolled-back', 'v1'],
  ['aborted', 'v1'],
] as const)(
  'a new host takes what its group runs when its last rollout is %s, however long ago that was',
  (phase, runs) => {
    const update = plan({ previous: image('v1') })
    const node = NODES.at(-1)!
    const value = { ...genesis('web', NODES.slice(0, 3)), plan: update.id, phase }
    const now = millis(update.body.notAfter + 1)
    const move = nextMove({
      now,
      node,
      seat: node,
      layer: 'app',
      current: null,
      value,
      plan: update,
      mark: null,
      consent: null,
    })
    expect(move).toEqual({ type: 'install', image: image(runs) })
  },
)
