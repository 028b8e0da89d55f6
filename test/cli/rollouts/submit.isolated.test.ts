import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { submitPlan } from '../../../cli/rollouts/approval.ts'
import { ensureSpareCopy } from '../../../cli/rollouts/spare-copy.ts'
import { FleetError } from '../../../protocol/index.ts'
import { plan } from '../../rollout/ledger/fixtures.ts'

vi.mock('node:timers/promises', () => ({ setTimeout: async (ms: number) => vi.advanceTimersByTime(ms) }))
beforeEach(() => void vi.useFakeTimers({ toFake: ['performance'] }))
afterEach(() => void vi.useRealTimers())

const signed = plan({ layer: 'db' })
const status = { generation: signed.body.generation }
const undecided = new FleetError('no-quorum', 'no answer', { detail: { proposed: true } })
const unreadable = new FleetError('no-quorum', 'cannot read the ledger')
const conflict = (refused: string) => new FleetError('conflict', refused, { detail: { refused } })

/** A piped fleetctl whose daemon gives these answers in order, and then repeats the last one. */
function piped(...answers: object[]) {
  const call = vi.fn(async () => {
    const answer = answers.length > 1 ? answers.shift() : answers[0]
    if (answer instanceof Error) throw answer
    return answer
  })
  const [write, stream] = [vi.fn(), vi.fn()]
  const { signal } = new AbortController()
  const context = { client: { call, stream }, terminal: { stderr: { write } }, signal, hint: vi.fn() } as never
  return { context, call, stream, stderr: () => write.mock.calls.join('') }
}

test.each([undecided, new FleetError('timeout', 'slow')])(
  'resubmits the same plan if a $code error leaves it unknown whether the rollout started',
  async error => {
    const { context, call, stderr } = piped(error, unreadable, status)
    expect(await submitPlan(context, signed)).toBe(status)
    expect(call.mock.calls[2]).toEqual(call.mock.calls[0])
    expect(stderr()).toContain('may have started')
  },
)

test("returns the rollout's status if a resubmitted plan turns out to have run already", async () => {
  expect(await submitPlan(piped(undecided, conflict('replayed'), status).context, signed)).toBe(status)
})

test('resubmitting a plan fails with a "stale" conflict if another plan started in the meantime', async () => {
  const stale = conflict('stale')
  await expect(submitPlan(piped(undecided, stale).context, signed)).rejects.toBe(stale)
})

test('fails with the first error code and suggests "rollout status" if no retry confirms the submission', async () => {
  await expect(
    submitPlan(piped(undecided, new FleetError('unavailable', 'down')).context, signed),
  ).rejects.toMatchObject({
    code: 'no-quorum',
    message: expect.stringMatching(/may have started.*rollout status --group \w+ --app db/),
  })
  expect(performance.now()).toBeLessThan(45_000)
})

test.each([unreadable, conflict('replayed')])(
  'does not resubmit a plan if the first submission fails with $message',
  async error => {
    await expect(submitPlan(piped(error, status).context, signed)).rejects.toBe(error)
  },
)

test('piped output says that the image is being copied to another host before showing the progress', async () => {
  const { context, stream, stderr } = piped()
  stream.mockImplementation(async (_route, _request, onProgress) => {
    vi.advanceTimersByTime(10_000)
    onProgress({ name: 'm1', done: 14, total: 100 })
    return { problems: [] }
  })
  await ensureSpareCopy(context, signed.body, {})
  expect(stderr()).toMatch(/^Copying .* skips this.\ncopying to m1: 14%\n$/)
})
