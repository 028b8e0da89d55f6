import { expect, test } from 'vitest'
import { createTrustedClock } from '../../../daemon/base/trusted-clock.ts'
import { createTimeCheck } from '../../../daemon/cluster/time-check.ts'
import { encode, millis, type NodeId } from '../../../protocol/index.ts'

const HOUR = 3_600_000
const TODAY = 1_800_000_000_000

/**
 * Runs a time check on a host whose wall clock was set back by `lead` ms to TODAY. `answers` has each peer's reply: a
 * trusted time, an invalid string, or undefined for a failed request.
 */
async function compare(lead: number, answers: readonly (number | string | undefined)[]) {
  let time = TODAY + lead
  let requests = 0
  const wall = () => millis(time)
  const log = { warn: () => undefined, info: () => undefined }
  const store = { readFile: async () => undefined, writeDurably: async () => undefined }
  const latest = await createTrustedClock(store, wall, log, () => 0)
  latest()
  time = TODAY
  const request = async (peer: NodeId): Promise<Uint8Array> => {
    requests += 1
    const answer = answers[Number(peer)]
    if (answer === undefined) throw new Error('no such service')
    return encode(answer)
  }
  const peers = () => answers.map((_, index) => `${index}` as NodeId)
  await createTimeCheck({ network: { serve: () => undefined, request }, peers, latest, wall, log })()
  return { lead: latest() - TODAY, requests }
}

test.each([
  ['most neighbours agree with the host', [TODAY, TODAY - 500, TODAY + 2 * HOUR], 0],
  ['the neighbours are a minute later than the host', [TODAY, TODAY + 60_000], 60_000],
  ['the host is alone', [], 2 * HOUR],
  ['the clock was wrongly set back', [TODAY + 2 * HOUR, TODAY + 2 * HOUR], 2 * HOUR],
  ['the neighbours are far behind', [TODAY - HOUR, TODAY - HOUR], 2 * HOUR],
  ['only half agree', [TODAY, TODAY + 2 * HOUR], 2 * HOUR],
  ['one agrees and the others give no time', [TODAY, undefined, 'noon'], 2 * HOUR],
])(
  "sets fleetd's clock back to follow the system clock only if most peers confirm the time: %s",
  async (_, answers, lead) => {
    expect((await compare(2 * HOUR, answers)).lead).toBe(lead)
  },
)

test("does not ask peers for the time when the system clock matches fleetd's own clock", async () => {
  expect(await compare(0, [TODAY])).toEqual({ lead: 0, requests: 0 })
})
