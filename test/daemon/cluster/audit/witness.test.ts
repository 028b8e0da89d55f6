import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createWitness } from '../../../../daemon/cluster/audit/index.ts'
import { AUDIT_HEAD, encode, millis, seededRandom, sha256, sign } from '../../../../protocol/index.ts'
import { fleet, NOW, node } from '../../../protocol/fleet.ts'
import { quiet } from '../../network/support.ts'

beforeEach(() => void vi.useFakeTimers({ now: NOW }))
afterEach(() => void vi.useRealTimers())

const of = fleet()
const [self, peer, forger] = [node(of), node(of), node(of)]
const headOf = (seq: number, text: string, by = peer) =>
  sign(AUDIT_HEAD, of.id, NOW, { node: peer.id, epoch: 1, seq, hash: sha256(Buffer.from(text)) }, [by.key]).bytes

async function start(stored: [string, Uint8Array][] = [], takesDeltas = true) {
  const seen = { published: 0, conflicts: 0, writes: [] as number[], seq: 1 }
  const witness = await createWitness({
    network: { self: self.id, serve() {}, publish: () => seen.published++ },
    trust: {
      authority: () => of.authority,
      demand: () => of.authority,
      sign: (kind: never, body: never) => sign(kind, of.id, NOW, body, [self.key]),
    },
    db: { list: async () => stored, putAll: async (entries: unknown[]) => seen.writes.push(entries.length) },
    audit: { note: () => seen.conflicts++, tail: () => ({ seq: seen.seq, hash: sha256(Uint8Array.of(seen.seq)) }) },
    epoch: 1,
    knows: () => true,
    isListed: () => true,
    takesDeltas: () => takesDeltas,
    now: () => millis(Date.now()),
    random: seededRandom(1),
    log: quiet,
  } as never)
  witness.grown(['started'])
  await vi.advanceTimersByTimeAsync(60_000)
  const grow = (kind: string) => {
    seen.seq += 1
    witness.grown([kind])
  }
  return { witness, seen, grow }
}

const manyLogs = Array.from({ length: 99 }, (_, at): [string, Uint8Array] => [`node-${at}`, encode([[], []])])

test("sends the audit log's latest hash with the next health report", async () => {
  const { witness, seen, grow } = await start(manyLogs)
  grow('activated')
  await vi.advanceTimersByTimeAsync(600_000)
  expect(witness.takeOwn()).toBeDefined()
  expect(witness.takeOwn()).toBeUndefined()
  await vi.advanceTimersByTimeAsync(3_600_000)
  expect(seen.published).toBe(1)
})

test("gossips the audit log's latest hash after a rollout step, even with no health report to carry it", async () => {
  const { seen, grow } = await start(manyLogs)
  grow('rollout-phase')
  await vi.advanceTimersByTimeAsync(1_100_000)
  expect(seen.published).toBe(2)
})

test.each([
  ['a non-rollout entry', 'secret', true],
  ['any entry while a member runs 0.2', 'activated', false],
])("gossips the audit log's latest hash within seconds of appending %s", async (_what, kind, takesDeltas) => {
  const { seen, grow } = await start(manyLogs, takesDeltas)
  grow('staged')
  grow(kind)
  await vi.advanceTimersByTimeAsync(8_000)
  expect(seen.published).toBe(2)
})

test("detects a peer's rewritten audit log by comparing it with a checkpoint stored earlier", async () => {
  const { witness, seen } = await start([[peer.id, encode([[headOf(5, 'real')], []])]])
  witness.gossip(headOf(5, 'rewritten'))
  expect(seen.conflicts).toBe(1)
})

test.each([5, 9])('ignores a forged audit checkpoint for entry %i, and accepts the real one', async seq => {
  const { witness, seen } = await start([[peer.id, encode([[headOf(seq, 'forged', forger)], []])]])
  expect(witness.gossip(headOf(5, 'real'))).toBe('accept')
  expect(seen.conflicts).toBe(0)
  expect(witness.heads(peer.id).heads.map(({ hash }) => hash)).toEqual([sha256(Buffer.from('real'))])
})

test("does not list a peer's stored audit log checkpoint if its signature is forged", async () => {
  const { witness } = await start([[peer.id, encode([[headOf(5, 'forged', forger)], []])]])
  expect(witness.heads(peer.id).heads).toEqual([])
})
