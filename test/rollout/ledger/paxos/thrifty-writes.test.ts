import { expect, test } from 'vitest'
import { type Millis, type NodeId, seededRandom } from '../../../../protocol/index.ts'
import {
  createProposer,
  installedIn,
  type LedgerAction,
  type ProposerEffect,
  type ProposerInit,
  vote,
} from '../../../../rollout/index.ts'
import { knownPlans, NODES, NOW, plan } from '../fixtures.ts'
import { applied, ledgerWith } from '../formats.ts'
import { grant } from '../group.ts'

const VOTERS = NODES.slice(0, 5)
const grantTo = (at: number): LedgerAction => grant(NODES[at]!, { app: 'app' })

/** Creates a ledger with one proposer and five real voters that reply in index order. Several hosts hold permits. */
function busyLedger({ round = 0, self = VOTERS[0]! } = {}) {
  const start = { type: 'start', plan: plan({ roster: NODES.slice(0, 6), maxUnavailable: 6 }), now: NOW } as const
  const first = applied({ ...ledgerWith({}, 'per-app'), voters: VOTERS }, start, ...[0, 1, 2, 3].map(grantTo))
  const states = new Map(VOTERS.map(node => [node, installedIn(first, null)]))
  const context = { plan: knownPlans, planRejection: () => undefined, recovered: () => undefined, now: () => NOW }
  const down = new Set<NodeId>()
  let permitsSeen = 0
  let last: Pick<ProposerInit, 'prepared' | 'round'> = { round }

  /**
   * Runs a write, or a read if `action` is null. Returns the voters that got an accept or read request, and the time
   * taken.
   */
  function propose(action: LedgerAction | null) {
    const proposer = createProposer({
      ...last,
      self,
      first,
      action,
      plan: knownPlans,
      random: seededRandom(1),
    })
    const asked: number[] = []
    const effects: ProposerEffect[] = proposer.step(NOW, { type: 'begin' })
    let [now, wakeAt] = [NOW, NOW] as [Millis, Millis]
    for (;;) {
      const effect = effects.shift()
      if (effect === undefined) {
        now = wakeAt
        effects.push(...proposer.step(now, { type: 'wake' }))
      } else if (effect.type === 'wakeAt') wakeAt = effect.at
      else if (effect.type === 'done') {
        expect(effect.outcome.type).toBe('committed')
        permitsSeen = effect.outcome.value.permits.length
        last = { prepared: effect.prepared, round: effect.round }
        return { asked, tookMs: now - NOW }
      } else {
        const { voter, serial, request } = effect
        if (request.type === (action === null ? 'read' : 'accept')) asked.push(VOTERS.indexOf(voter))
        if (down.has(voter)) continue
        const { state, reply } = vote(states.get(voter)!, request, { ...context, self: voter } as never)
        states.set(voter, state!)
        effects.push(...proposer.step(now, { type: 'reply', from: voter, serial, reply }))
      }
    }
  }
  const release = (at: number) => {
    const { token } = states.get(VOTERS[0]!)!.value.permits.find(({ node }) => node === NODES[at])!
    return propose({ type: 'release', node: NODES[at]!, token, outcome: 'ok', reason: '', now: NOW })
  }
  /** Commits a write without updating this proposer's state, as if another proposer had made it. */
  const writeElsewhere = (action: LedgerAction) => {
    const own = last
    last = { round: own.round }
    propose(action)
    last = own
  }
  propose(grantTo(4))
  return {
    write: propose,
    read: () => propose(null),
    writeElsewhere,
    permitsSeen: () => permitsSeen,
    release,
    down,
    values: () => [...states.values()].map(({ value }) => value),
  }
}

test('a busy ledger writes only to the fastest majority of voters', () => {
  expect(busyLedger().write(grantTo(5))).toEqual({ asked: [0, 1, 2], tookMs: 0 })
})

test('sends a write to all voters if one of the fastest does not answer, and omits that voter next time', () => {
  const ledger = busyLedger()
  ledger.down.add(VOTERS[1]!)
  expect(ledger.write(grantTo(5))).toEqual({ asked: [0, 1, 2, 3, 4], tookMs: 500 })
  expect(ledger.release(0)).toEqual({ asked: [0, 2, 3], tookMs: 0 })
})

test('writes to all voters instead of just a quorum when the number of active permits drops to three', () => {
  const ledger = busyLedger()
  expect(ledger.release(0).asked).toEqual([0, 1, 2])
  expect(ledger.release(1).asked).toEqual([0, 1, 2, 3, 4])
  expect(ledger.values()).toEqual(VOTERS.map(() => ledger.values()[0]))
})

test('writes an operator command to every voter', () => {
  const pause = { type: 'pause', reason: '', now: NOW, meant: { generation: 1, wave: 0 } } as const
  expect(busyLedger().write(pause).asked).toEqual([0, 1, 2, 3, 4])
})

test('a busy ledger sends every eighth write to all voters instead of just a majority', () => {
  const ledger = busyLedger({ round: 5 })
  const writes = [ledger.write(grantTo(5)), ledger.release(0), ledger.release(1)]
  expect(writes.map(({ asked }) => asked.length)).toEqual([3, 5, 3])
})

test("a write always includes the proposer's local voter, even if that voter answered last", () => {
  expect(busyLedger({ self: VOTERS[4]! }).write(grantTo(5)).asked).toEqual([4, 0, 1])
})

test('when the ledger is busy, reads go only to the voters that accepted the last write', () => {
  expect(busyLedger().read()).toEqual({ asked: [0, 1, 2], tookMs: 0 })
})

test('a read sees the latest write even if it starts with voters that missed that write', () => {
  const ledger = busyLedger()
  for (const voter of VOTERS.slice(0, 2)) ledger.down.add(voter)
  ledger.writeElsewhere(grantTo(5))
  ledger.down.clear()
  expect(ledger.read().asked).toEqual([0, 1, 2, 3, 4])
  expect(ledger.permitsSeen()).toBe(6)
})

test('a read succeeds even if one of the voters that accepted the last write is down', () => {
  const ledger = busyLedger()
  ledger.write(grantTo(5))
  ledger.down.add(VOTERS[1]!)
  ledger.read()
  expect(ledger.permitsSeen()).toBe(6)
})
