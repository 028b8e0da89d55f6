// The rollout of `bench scale`: the daemon is the only voter, and the mock peer asks for each host's permit.
import { setTimeout as sleep } from 'node:timers/promises'
import { wallClock } from '../../daemon/base/clock.ts'
import { PROPOSE_SERVICE } from '../../daemon/ledger/client/forwarder.ts'
import { millis, type NodeId, PLAN, type Plan, type RolloutDraft } from '../../protocol/index.ts'
import { decodeOutcome, encodeProposal, type LedgerAction, type ProposerOutcome } from '../../rollout/index.ts'
import { MAX_BATCH } from '../../rollout/ledger/paxos/batch.ts'
import { APP, GROUP, type MockHost, type Release } from './hosts.ts'
import type { MockPeer } from './peer.ts'

const HOUR_MS = 3_600_000
const PROPOSE_TIMEOUT_MS = 60_000
const RETRY_MS = 250
/** The number of concurrent ledger requests. They make up a full batch, so the voter does not wait for more. */
const AT_ONCE = MAX_BATCH

/** Builds a plan that updates the daemon and all mock hosts, 25% at a time. Unlike `draft`, it lists failed hosts. */
export function planFor(draft: RolloutDraft, daemon: NodeId, hosts: readonly MockHost[]): Plan {
  const { generation, previous, select, image } = draft
  const roster = [daemon, ...hosts.map(({ node }) => node)]
  return PLAN.schema.parse({
    group: GROUP,
    layer: APP,
    generation,
    previous,
    select,
    roster,
    image: image.digest,
    version: image.version,
    strategy: 'rolling',
    canary: 0,
    maxUnavailable: Math.ceil(roster.length / 4),
    maxFailed: 1,
    minHealthy: 0,
    deadline: HOUR_MS,
    notAfter: millis(wallClock() + HOUR_MS),
    force: false,
    reason: '',
  })
}

export interface RolloutInit {
  readonly peer: MockPeer
  readonly daemon: NodeId
  readonly hosts: readonly MockHost[]
  readonly from: Release
  readonly to: Release
  readonly limitMs: number
}

interface Holder {
  readonly host: MockHost
  readonly token: number
}

/**
 * Updates the mock hosts and returns the peak number of permits held. To use the whole budget, hosts release their
 * permits only after the daemon starts refusing new permit requests.
 */
export async function updateHosts(init: RolloutInit): Promise<number> {
  const { peer, hosts, from, to, limitMs } = init
  const unavailable = hosts.filter(host => host.hasFailed).map(({ node, zone }) => ({ node, zone, apps: [APP] }))
  const waiting = hosts.filter(host => !host.hasFailed)
  const holders: Holder[] = []
  let most = 0

  async function grant(host: MockHost): Promise<boolean> {
    const { node, name, zone } = host
    const outcome = await propose(init, { type: 'grant', node, name, zone, app: APP, unavailable, now: wallClock() })
    const permit = outcome.value.permits.find(each => each.node === node)
    if (permit === undefined) {
      if (outcome.type === 'refused' && outcome.refusal.refused === 'budget') return false
      throw new Error(`${name} got no permit: ${outcome.type === 'refused' ? outcome.refusal.reason : outcome.type}`)
    }
    most = Math.max(most, holders.push({ host, token: permit.token }))
    peer.report(host, from, 'draining')
    return true
  }

  async function release({ host, token }: Holder): Promise<void> {
    peer.report(host, to, 'running')
    await propose(init, { type: 'release', node: host.node, token, outcome: 'ok', reason: '', now: wallClock() })
  }

  for (const end = performance.now() + limitMs; performance.now() < end && waiting.length + holders.length > 0;) {
    const asking = waiting.splice(0, AT_ONCE)
    const granted = await Promise.all(asking.map(grant))
    waiting.unshift(...asking.filter((_, at) => !granted[at]))
    if (granted.includes(true)) continue
    await (holders.length > 0 ? Promise.all(holders.splice(0, AT_ONCE).map(release)) : sleep(RETRY_MS))
  }
  return most
}

async function propose(
  { peer, daemon }: RolloutInit,
  action: LedgerAction,
): Promise<Exclude<ProposerOutcome, { type: 'no-quorum' }>> {
  // Retry on failure. The mock peer is not a probe neighbour, so the daemon periodically closes their connection.
  for (const signal = AbortSignal.timeout(PROPOSE_TIMEOUT_MS); ; await sleep(RETRY_MS)) {
    const outcome = await peer.network
      .request(daemon, PROPOSE_SERVICE, encodeProposal(GROUP, action), { signal })
      .then(decodeOutcome, (error: Error): ProposerOutcome => ({ type: 'no-quorum', reason: error.message }))
    if (outcome.type !== 'no-quorum') return outcome
    if (signal.aborted) throw new Error(`the daemon did not take a ${action.type}: ${outcome.reason}`)
  }
}
