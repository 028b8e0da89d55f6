import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest'
import {
  createReachability,
  decodeAddresses,
  encodeAddresses,
  serveReach,
} from '../../../../daemon/network/relay/reachability.ts'
import { type Address, generateKeyPair, LIMITS, type NodeId, nodeIdOf } from '../../../../protocol/index.ts'

const peer = () => nodeIdOf(generateKeyPair().publicKey)

describe('reachability checks', () => {
  beforeEach(() => void vi.useFakeTimers())
  afterEach(() => void vi.useRealTimers())

  /**
   * Creates a reachability checker. `answers` maps each peer to a function that says whether the peer can dial back.
   */
  function world(answers: Map<NodeId, () => boolean>, isMetered = false) {
    const told: boolean[] = []
    const asked: NodeId[] = []
    const reachability = createReachability({
      peers: () => [...answers.keys()],
      async ask(node) {
        asked.push(node)
        return answers.get(node)!()
      },
      isMetered: () => isMetered,
      changed: dialled => void told.push(dialled),
    })
    return { told, asked, reachability }
  }

  test('does not check reachability until a peer has been dialled', async () => {
    const { asked, reachability } = world(new Map())
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(3_600_000)
    expect(asked).toEqual([])
  })

  test('a metered host repeats the check only after six hours', async () => {
    const { asked, reachability } = world(new Map([[peer(), () => true]]), true)
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(6 * 3_600_000)
    expect(asked).toHaveLength(1)
    await vi.advanceTimersByTimeAsync(2 * 3_600_000)
    expect(asked).toHaveLength(2)
  })

  test('a new connection triggers a reachability check with that peer only', async () => {
    const answers = new Map([peer(), peer()].map(id => [id, () => true] as const))
    const { asked, reachability } = world(answers)
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(2_500)
    const added = peer()
    answers.set(added, () => true)
    reachability.scheduleCheck(added)
    await vi.advanceTimersByTimeAsync(2_500)
    reachability.scheduleCheck(peer())
    await vi.advanceTimersByTimeAsync(2_500)
    expect(asked.splice(0).slice(2)).toEqual([added])
    await vi.advanceTimersByTimeAsync(6 * 60_000)
    expect(asked).toHaveLength(3)
  })

  test('a node counts as unreachable only when the same peer fails to dial it twice', async () => {
    const { told, asked, reachability } = world(new Map([[peer(), () => false]]))
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(2_500)
    expect([asked.length, told]).toEqual([1, []])
    await vi.advanceTimersByTimeAsync(3_000)
    expect([asked.length, told]).toEqual([2, [false]])
  })

  test('reports this node as unreachable if one peer cannot dial it back, even when the others can', async () => {
    const yes = () => true
    const { told, reachability } = world(
      new Map([...[peer(), peer()].map(id => [id, yes] as const), [peer(), () => false]]),
    )
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(6_000)
    expect(told).toEqual([false])
  })

  test('retries after a lost reply instead of reporting this node as unreachable', async () => {
    let lost = true
    const { told, asked, reachability } = world(
      new Map([
        [
          peer(),
          () => {
            if (lost) throw new Error('no answer')
            return true
          },
        ],
      ]),
    )
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(6_000)
    lost = false
    await vi.advanceTimersByTimeAsync(6_000)
    expect(asked.length).toBe(3)
    await vi.advanceTimersByTimeAsync(400_000)
    expect(told).toEqual([])
    expect(asked.length).toBe(4)
  })

  const silent = (): boolean => {
    throw new Error('no answer')
  }

  test.each([0, 1])(
    'detects within seconds that this node is unreachable even if dial-back request %i gets no reply',
    async lost => {
      let count = 0
      const { told, reachability } = world(new Map([[peer(), () => count++ === lost && silent()]]))
      reachability.scheduleCheck()
      await vi.advanceTimersByTimeAsync(9_000)
      expect(told).toEqual([false])
    },
  )

  test('backs off from a peer that never answers', async () => {
    const { asked, reachability } = world(new Map([[peer(), silent]]))
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(3_600_000)
    expect(asked.length).toBeLessThan(30)
  })

  test('asks every new peer to dial back, because any of them may be the first outside the NAT', async () => {
    const answers = new Map(Array.from({ length: 9 }, (_, at) => [peer(), () => at < 8] as const))
    const { told, asked, reachability } = world(answers)
    for (const id of answers.keys()) reachability.scheduleCheck(id)
    await vi.advanceTimersByTimeAsync(15_000)
    expect([new Set(asked).size, told]).toEqual([9, [false]])
  })

  test.each([
    ['silent', [false]],
    ['gone', [false, true]],
  ])('a dial-back from inside the NAT does not prove reachability if the outside peer is %s', async (how, later) => {
    const [inside, outside] = [peer(), peer()]
    const answers = new Map([inside, outside].map(id => [id, () => id === inside]))
    const { told, reachability } = world(answers)
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(6_000)
    if (how === 'gone') answers.delete(outside)
    else answers.set(outside, silent)
    reachability.scheduleCheck(inside)
    await vi.advanceTimersByTimeAsync(60_000)
    expect(told).toEqual([false])
    await vi.advanceTimersByTimeAsync(400_000)
    expect(told).toEqual(later)
  })

  test('reports this node as reachable again once all checked peers can dial it back', async () => {
    let open = false
    const { told, reachability } = world(new Map([[peer(), () => open]]))
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(6_000)
    open = true
    reachability.scheduleCheck()
    await vi.advanceTimersByTimeAsync(3_000)
    expect(told).toEqual([false, true])
  })

  test('stop() cancels a scheduled reachability check', async () => {
    const { asked, reachability } = world(new Map([[peer(), () => true]]))
    reachability.scheduleCheck()
    reachability.stop()
    await vi.advanceTimersByTimeAsync(3_600_000)
    expect(asked).toEqual([])
  })
})

describe('dial-back service', () => {
  const body = encodeAddresses(['/ip4/192.0.2.1/tcp/1' as Address])
  const forever = new AbortController().signal

  test('rate-limits dial-backs per peer and caps their concurrency', async () => {
    const dialled: NodeId[] = []
    const handler = serveReach(async node => {
      dialled.push(node)
      await new Promise(() => {})
      return true
    })
    const [first, ...others] = Array.from({ length: 9 }, peer) as [NodeId, ...NodeId[]]
    void handler(first, body, forever)
    await expect(handler(first, body, forever)).rejects.toThrow('too many reachability checks')
    for (const other of others.slice(0, 7)) void handler(other, body, forever)
    await expect(handler(others[7]!, body, forever)).rejects.toThrow('too many reachability checks')
    expect(dialled).toEqual([first, ...others.slice(0, 7)])
  })

  test('rejects a request with too many addresses', async () => {
    const many = encodeAddresses(Array.from({ length: LIMITS.addresses + 1 }, () => '/ip4/192.0.2.1/tcp/1' as Address))
    expect(() => decodeAddresses(many)).toThrow('list of addresses is invalid')
    await expect(serveReach(async () => true)(peer(), many, forever)).rejects.toThrow('list of addresses is invalid')
  })
})
