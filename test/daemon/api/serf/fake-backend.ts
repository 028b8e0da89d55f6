import type {
  SerfAnswer,
  SerfBackend,
  SerfLogLevel,
  SerfLogLine,
  SerfQuery,
} from '../../../../daemon/api/serf/index.ts'
import { createEventBus, type EventBus, type IncomingQuery } from '../../../../daemon/cluster/event-bus.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import { type Coordinate, FleetError, millis, type NodeId } from '../../../../protocol/index.ts'
import { memberView } from '../../../support/members.ts'

/** An in-memory backend for testing the RPC protocol. */
export interface Fake {
  readonly backend: SerfBackend
  readonly eventBus: EventBus
  readonly members: MemberSnapshot[]
  readonly coordinates: Map<string, Coordinate>
  /** The calls received, in order. */
  readonly calls: unknown[][]
  log(level: SerfLogLevel, message: string): void
  /** Produces the acks and responses for a query. A test may replace it. */
  answer(query: SerfQuery, on: (answer: SerfAnswer) => void, signal: AbortSignal): Promise<void>
  logListeners(): number
}

export function fakeBackend(members: MemberSnapshot[] = [memberView('alpha')]): Fake {
  const eventBus = createEventBus(error => {
    throw error
  })
  const listeners = new Set<(line: SerfLogLine) => void>()
  const calls: unknown[][] = []
  const fake: Fake = {
    eventBus,
    members,
    coordinates: new Map(),
    calls,
    log: (level, message) => {
      for (const listener of listeners) listener({ at: millis(Date.now()), level, message })
    },
    async answer(query, on) {
      for (const { name } of members) if (query.ack) on({ type: 'ack', name, payload: new Uint8Array() })
      on({ type: 'response', name: members[0]!.name, payload: Buffer.from(`re: ${Buffer.from(query.payload)}\n`) })
    },
    logListeners: () => listeners.size,
    backend: {
      now: () => millis(Date.now()),
      members: () => members,
      replay: () => void calls.push(['replay']),
      async join(addresses) {
        calls.push(['join', addresses])
        if (addresses.includes('192.0.2.1:1')) throw new FleetError('unavailable', 'no member answered')
        return addresses.length
      },
      async leave() {
        calls.push(['leave'])
      },
      stop: () => void calls.push(['stop']),
      async forceLeave(node, prune) {
        calls.push(['forceLeave', node, prune])
        if (!members.some(({ name }) => name === node)) throw new FleetError('not-found', `no member "${node}"`)
      },
      async changeTags(set, remove) {
        calls.push(['changeTags', set, remove])
      },
      async fire(event) {
        calls.push(['fire', event.name, Buffer.from(event.payload).toString('latin1'), event.coalesce])
        if (event.name === 'refused') throw new FleetError('too-large', 'the payload is too large')
      },
      query: (query, on, signal) => {
        calls.push(['query', query.name, query.nodes, query.tags, query.ack, query.timeoutMs])
        return fake.answer(query, on, signal)
      },
      coordinate: node => fake.coordinates.get(node),
      listen: listener => eventBus.subscribe(listener),
      logs(_level, listener) {
        listeners.add(listener)
        return () => void listeners.delete(listener)
      },
      stats: () => ({
        agent: { name: members[0]!.name },
        runtime: { os: 'linux' },
        serf: { members: String(members.length), health_score: '0' },
        tags: { ...members[0]!.tags },
        event_handlers: {},
      }),
    },
  }
  return fake
}

/** An incoming query whose responses are appended to `responses`. */
export function incoming(
  name: string,
  payload: Uint8Array,
  responses: string[],
  deadline = Date.now() + 60_000,
): IncomingQuery {
  return {
    id: name,
    ltime: 7,
    asker: '12D3Kooasker' as NodeId,
    name,
    payload,
    deadline: millis(deadline),
    async respond(response) {
      if (responses.length > 0) throw new FleetError('conflict', 'this node has responded already')
      responses.push(Buffer.from(response).toString('latin1'))
    },
  }
}
