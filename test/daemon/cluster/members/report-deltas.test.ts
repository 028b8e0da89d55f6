import { randomBytes } from 'node:crypto'
import { expect, onTestFinished, test, vi } from 'vitest'
import { takeDeltas } from '../../../../daemon/cluster/legacy/whole-messages.ts'
import { createReportDeltas } from '../../../../daemon/cluster/members/report-deltas.ts'
import { decodeGossip, encodeGossip } from '../../../../membership/index.ts'
import {
  type Digest,
  HEALTH_REPORT,
  type HealthReport,
  open,
  type Statement,
  sign,
} from '../../../../protocol/index.ts'
import { nodeNumber } from '../../../membership/support.ts'
import { fleet, NOW, node } from '../../../protocol/fleet.ts'

const of = fleet()
const author = node(of)
const NEIGHBOUR = nodeNumber(1)
const images = Array.from({ length: 63 }, () => randomBytes(32).toString('hex') as Digest)

function pair(features = ['deltas']) {
  const published: { topic: string; message: Uint8Array }[] = []
  const seen = {
    held: undefined as Statement<HealthReport> | undefined,
    heads: [] as Uint8Array[],
    fetched: [] as string[],
  }
  const relayed: string[] = []
  let own: Statement<HealthReport> | undefined
  let head: Uint8Array | undefined
  const sender = createReportDeltas({
    network: { self: author.id, publish: (topic: string, message: Uint8Array) => published.push({ topic, message }) },
    machine: { healthReport: () => own },
    takesDeltas: () => takeDeltas([{ status: 'alive', features }]),
    heads: { takeOwn: () => head },
  } as never)
  const gossip = (message: Uint8Array) => {
    seen.held = open(HEALTH_REPORT, of.id, decodeGossip(message)[1])
    return 'accept'
  }
  const receiver = createReportDeltas({
    network: { publish: (topic: string) => relayed.push(topic) },
    machine: { healthReport: () => seen.held, stats: () => ({ alive: 20 }) },
    takesDeltas: () => true,
    heads: { gossip: (bytes: Uint8Array) => seen.heads.push(bytes) && 'accept' },
    fetch: (_peer: string, member: string) => seen.fetched.push(member),
    gossip,
  } as never)
  function report(auditHead?: Uint8Array) {
    const seq = (own?.body.seq ?? 0) + 1
    const newest = randomBytes(32).toString('hex') as Digest
    const body = { node: author.id, epoch: 1, seq, health: 'passing' as const, reason: '', layers: [], taint: [] }
    own = sign(HEALTH_REPORT, of.id, NOW, { ...body, images: [newest, ...images] }, [author.key])
    head = auditHead
    sender.publish(encodeGossip('vitals', own.bytes))
    const { topic, message } = published.at(-1)!
    const deliver = (bytes = message) =>
      topic === 'deltas' ? receiver.receive(bytes.subarray(1), NEIGHBOUR) : gossip(bytes)
    return { topic, message, statement: own, deliver }
  }
  return { report, seen, receiver, relayed }
}

test('gossips a large health report as a small delta', () => {
  const { report, seen } = pair()
  report().deliver()
  const next = report()
  expect(next.message.byteLength).toBeLessThan(300)
  expect(next.deliver()).toBe('accept')
  expect(seen.held?.id).toBe(next.statement.id)
})

test('gossips full health reports instead of deltas while any member runs fleetd 0.2', () => {
  const { report } = pair(['releases'])
  expect([report().topic, report().topic]).toEqual(['members', 'members'])
})

test('a member fetches the full health report when it receives a delta against a report that it missed', () => {
  const { report, seen } = pair()
  report().deliver()
  report()
  expect(report().deliver()).toBe('ignore')
  expect(seen.fetched).toEqual([author.id])
})

test('rejects an incremental health report that was altered in transit', () => {
  const { report, seen } = pair()
  const first = report()
  first.deliver()
  const { message, deliver } = report()
  expect(deliver(message.map((byte, at) => (at === message.length - 5 ? byte ^ 1 : byte)))).toBe('reject')
  expect(deliver(Uint8Array.of(0, 0xc1))).toBe('reject')
  expect(seen.held?.id).toBe(first.statement.id)
})

test.each([false, true])(
  'a peer receives the audit log checkpoint attached to a health report (peer already has the report: %s)',
  wasSynced => {
    const { report, seen } = pair()
    report().deliver()
    const head = randomBytes(200)
    const next = report(head)
    if (wasSynced) seen.held = next.statement
    expect(next.deliver()).toBe('accept')
    expect(seen.heads).toEqual([head])
  },
)

test.each([
  ['is not gossiped again if its delta follows', true, []],
  ['is gossiped in full if its delta never arrives', false, ['members']],
])('a health report received through anti-entropy sync %s', (_, deltaArrives, expected) => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const { report, seen, receiver, relayed } = pair()
  report().deliver()
  const next = report(randomBytes(200))
  seen.held = next.statement
  receiver.publish(encodeGossip('vitals', next.statement.bytes), author.id)
  vi.advanceTimersByTime(1_000)
  if (deltaArrives) expect(next.deliver()).toBe('accept')
  vi.advanceTimersByTime(1_000)
  expect(relayed).toEqual(expected)
})
