import { afterEach, expect, test, vi } from 'vitest'
import type { Context } from '../../../cli/context.ts'
import { draw, follow } from '../../../cli/rollouts/follow.ts'
import { FleetError, type RolloutStatusView } from '../../../protocol/index.ts'

afterEach(() => vi.restoreAllMocks())

/** Creates a context whose fake client streams rollout statuses, using the next of `connections` on each connect. */
function contextOf(connections: readonly (() => AsyncGenerator<unknown>)[]): Context {
  let next = 0
  return {
    client: { updates: () => connections[next++]!(), call: async () => undefined },
    json: true,
    emit: () => undefined,
    show: () => undefined,
    hint: () => undefined,
    print: () => undefined,
    signal: AbortSignal.timeout(20_000),
  } as unknown as Context
}
const status = (phase: string) => ({ group: 'web', generation: 1, phase, image: null, permits: [], reason: '' })
async function* refused(): AsyncGenerator<unknown> {
  yield* []
  throw new FleetError('unavailable', 'no daemon answers')
}

test('the timeout for reconnecting to the daemon starts when the connection is lost', async () => {
  let clock = 0
  vi.spyOn(performance, 'now').mockImplementation(() => clock)
  const soaking = async function* () {
    yield status('soaking')
    clock += 600_000
  }
  const done = async function* () {
    yield status('done')
  }
  const followed = { group: 'web', generation: 1, untilPaused: false }
  expect(await follow(contextOf([soaking, refused, refused, done]), followed)).toBe(0)

  const late = async function* () {
    clock += 61_000
    yield* refused()
  }
  await expect(follow(contextOf([soaking, refused, late]), followed)).rejects.toThrow('no daemon answers')
})

test.for([
  { hosts: 'quick', pollMs: 20, polls: 101 },
  { hosts: 'slow', pollMs: 2_000, polls: 2 },
])('polls hosts $polls times per 100 status updates if the hosts are $hosts to respond', async ({ pollMs, polls }) => {
  let clock = 0
  vi.spyOn(performance, 'now').mockImplementation(() => clock)
  let outcome = 'pending'
  const context = contextOf([
    async function* () {
      for (let update = 0; update < 100; update++) yield status('rolling')
      outcome = 'ok'
      yield status('done')
    },
  ])
  const call = vi.fn(async () => {
    clock += pollMs
    return { generation: 1, hosts: [{ node: 'a', name: 'web-1', outcome, steps: [], problem: null, failure: null }] }
  })
  const print = vi.fn()
  const watching = { ...context, client: { ...context.client, call }, json: false, print } as unknown as Context
  expect(await follow(watching, { group: 'web', generation: 1, untilPaused: false })).toBe(0)
  expect(call).toHaveBeenCalledTimes(polls)
  expect(print).toHaveBeenCalledWith('web-1: done')
})

test("prints a host's failure once in the progress output and once in the final error message", async () => {
  const failing = { reason: 'web-1 failed: no disk', cause: { code: 'host-failed', name: 'web-1', detail: 'no disk' } }
  const context = contextOf([
    async function* () {
      yield { ...status('reversing'), ...failing }
      yield { ...status('rolled-back'), ...failing }
    },
  ])
  const failure = { reason: 'no disk', output: '' }
  const hosts = [{ node: 'a', name: 'web-1', outcome: 'failed', steps: [], problem: null, failure }]
  const [print, write] = [vi.fn(), vi.fn()]
  const client = { ...context.client, call: async () => ({ generation: 1, hosts }) }
  const watching = { ...context, client, json: false, print, terminal: { stderr: { write } } } as unknown as Context
  expect(await follow(watching, { group: 'web', generation: 1, untilPaused: false })).toBe(3)
  for (const output of [print, write]) expect(output.mock.calls.join().match(/no disk/g)).toHaveLength(1)
})

test('the terminal view counts skipped hosts and names the hosts that block the rollout', () => {
  const blocked = { hosts: [], message: 'the budget of 1 is used up: c is down' }
  const counts = { total: 3, ok: 1, failed: 0, pending: 1, passedOver: 1, permits: [], waves: [] }
  const drawn = (reason: string): string[] =>
    draw(
      { ...status('rolling'), ...counts, blocked, reason } as unknown as RolloutStatusView,
      { paint: (_tint: string, text: string) => text } as Context,
    )
  expect(drawn('')[1]).toContain('1 of 3 ok, 0 failed, 1 pending, 1 passed over')
  expect(drawn('new prices').at(-1)).toBe(`reason: new prices; ${blocked.message}`)
})

test("does not print a host's failure reason again after showing it during the rollback", async () => {
  let clock = 0
  vi.spyOn(performance, 'now').mockImplementation(() => clock)
  const steps = [{ seq: 1, stage: 'reverting', reason: 'rolled back to the previous image: no boot' }]
  const failure = { reason: 'no boot', output: '' }
  const host = { node: 'a', name: 'm1', outcome: 'pending', steps, problem: null, failure }
  const context = contextOf([
    async function* () {
      yield status('rolling')
      clock += 11_000
      yield status('rolling')
      host.outcome = 'failed'
      const cause = { code: 'host-failed', name: 'm1', detail: 'no boot' }
      yield { ...status('rolled-back'), reason: 'm1 failed: no boot', cause }
    },
  ])
  const [print, write] = [vi.fn(), vi.fn()]
  const client = { ...context.client, call: async () => ({ generation: 1, hosts: [host] }) }
  const watching = { ...context, client, json: false, print, terminal: { stderr: { write } } } as unknown as Context
  expect(await follow(watching, { group: 'web', generation: 1, untilPaused: false })).toBe(3)
  for (const output of [print, write]) expect(output.mock.calls.join().match(/no boot/g)).toHaveLength(1)
})
