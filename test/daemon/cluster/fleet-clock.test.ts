import { expect, test } from 'vitest'
import { FleetClock } from '../../../daemon/cluster/fleet-clock.ts'
import { encode } from '../../../protocol/index.ts'

const HOUR = 3_600_000
const TODAY = 1_800_000_000_000

/** A host and its neighbours, each given by the hours that its clock is ahead. A string is a malformed answer. */
function hostWith(own: number, peers: (number | string)[], expectsPeers = false) {
  const world = { own, peers, elapsed: 0, requests: 0, isMetered: false }
  const timeAt = (hours: number) => TODAY + world.elapsed + hours * HOUR
  const request = async (index: number) => {
    world.requests += 1
    const hours = world.peers[index]!
    return encode(typeof hours === 'string' ? hours : timeAt(hours))
  }
  const clock = new FleetClock({
    network: { serve() {}, request },
    peers: isUrgent => (world.isMetered && !isUrgent ? [] : [...world.peers.keys()]),
    expectsPeers,
    log: { warn() {} },
    wall: () => timeAt(world.own),
    monotonic: () => world.elapsed,
  } as never)
  const hoursAhead = () => (clock.now() - timeAt(0)) / HOUR
  return { world, clock, hoursAhead, confirmed: () => clock.confirm().then(hoursAhead) }
}

test.each([
  ['two neighbours outvote a clock that is ahead', 2, [0, 0], 0],
  ['two neighbours outvote a clock that is behind', -2, [0, 0], 0],
  ['one neighbour with a wrong clock changes nothing', 0, [2, 0], 0],
  ['the only neighbour cannot outvote the host', 0, [2], 0],
  ['nor can the only one that answers', 0, [2, 'noon', 'noon'], 0],
  ['neighbours that disagree with each other change nothing', 0, [2, 5], 0],
  ['a lone host follows its clock', 2, [], 2],
])('%s', async (_, own, peers, expected) => {
  expect(await hostWith(own, peers).confirmed()).toBe(expected)
})

test('a jump is followed only once a neighbour confirms it, as after a suspend', async () => {
  const { world, hoursAhead, confirmed } = hostWith(0, [0])
  await confirmed()
  world.own = 2
  expect([hoursAhead(), await confirmed()]).toEqual([0, 0])
  Object.assign(world, { own: 8, peers: [8] })
  expect(await confirmed()).toBe(8)
})

test('a jump is checked over a metered link too', async () => {
  const { world, confirmed } = hostWith(0, [0])
  await confirmed()
  Object.assign(world, { own: 2, isMetered: true })
  expect(await confirmed()).toBe(0)
})

test('the time stays right while the neighbours are away, and when the clock is corrected', async () => {
  const { world, hoursAhead, confirmed } = hostWith(2, [0, 0])
  await confirmed()
  Object.assign(world, { peers: [], elapsed: HOUR })
  expect([await confirmed(), await confirmed(), await confirmed()]).toEqual([0, 0, 0])
  world.own = 0
  expect([hoursAhead(), await confirmed()]).toEqual([0, 0])
})

test('a restarted daemon waits a while for a majority', async () => {
  const { world, clock } = hostWith(2, [0], true)
  expect(await clock.confirm()).toBe(false)
  world.elapsed = 30_000
  expect(await clock.confirm()).toBe(true)
})

test.each([
  ['a member that claims another time', [], TODAY],
  ['its first neighbour', [0], undefined],
])('a restarted daemon whose clock is contradicted by %s waits for more neighbours', async (_, peers, claimed) => {
  const { world, clock, hoursAhead } = hostWith(2, peers, true)
  await clock.confirm()
  const settled = clock.settle(new AbortController().signal, claimed).then(hoursAhead)
  world.peers = [0, 0]
  expect(await settled).toBe(0)
})

test('a clock that nothing contradicts holds up no write, even if no neighbour can confirm it', async () => {
  const { world, clock } = hostWith(0, ['too old'], true)
  await clock.settle(new AbortController().signal, TODAY)
  expect(world.requests).toBe(1)
})

test('a confirmed clock costs no requests for minutes', async () => {
  const { world, confirmed } = hostWith(0, [0, 0, 0, 0, 0, 0])
  for (; world.elapsed < 300_000; world.elapsed += 10_000) await confirmed()
  expect(world.requests).toBe(4)
})
