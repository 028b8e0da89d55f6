import { expect, test } from 'vitest'
import { createImageHints } from '../../../daemon/images/hints.ts'
import { encode, type NodeId } from '../../../protocol/index.ts'
import { image, NODES } from '../../rollout/ledger/fixtures.ts'

const IMAGE = image('v2')
const NEIGHBOURS = [{}, { group: 'db' }, { features: [] }, { whole: [IMAGE] }, { status: 'failed' }, {}]

function host() {
  const state = { now: 0, told: [] as NodeId[], hear: (_from: NodeId, _body: Uint8Array): unknown => undefined }
  const hints = createImageHints({
    network: {
      serve: (_service: string, hear: never) => Object.assign(state, { hear }),
      links: () => NODES.slice(0, NEIGHBOURS.length),
      request: async (peer: NodeId) => state.told.push(peer),
    },
    directory: {
      find: (id: NodeId) => ({
        status: 'alive',
        group: 'web',
        features: ['deltas'],
        whole: [],
        ...NEIGHBOURS[NODES.indexOf(id)],
      }),
    },
    labels: () => ({ group: 'web' }),
    now: () => state.now,
  } as never)
  return { hints, state }
}

test('announces an image once to each eligible neighbour', () => {
  const { hints, state } = host()
  state.hear(NODES[5]!, encode(IMAGE))
  hints.tell(IMAGE)
  hints.tell(IMAGE)
  expect(state.told).toEqual([NODES[0]])
})

test('forgets within ten minutes that a neighbour announced an image', () => {
  const { hints, state } = host()
  state.hear(NODES[0]!, encode(IMAGE))
  expect(hints.holders(IMAGE)).toEqual([NODES[0]])
  state.now += 600_000
  expect(hints.holders(IMAGE)).toEqual([])
})

test('keeps only the newest image announcements from each neighbour', () => {
  const { hints, state } = host()
  for (let at = 0; at < 100; at++) state.hear(NODES[0]!, encode(image(`${at}`)))
  expect([hints.holders(image('0')), hints.holders(image('99'))]).toEqual([[], [NODES[0]]])
})
