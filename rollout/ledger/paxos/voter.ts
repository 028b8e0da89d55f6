import { decode, encode, FleetError, type NodeId } from '../../../protocol/index.ts'
import { type VoterContext, type VoterState, vote } from './acceptor.ts'
import { decodeValue, encodeValue, type VoterReply, type VoterRequest } from './messages.ts'

/** Durable storage for a voter's state. `save` resolves once the state is on disk. */
export interface VoterStore {
  load(group: string): Promise<Uint8Array | undefined>
  /** The groups that have stored state. */
  groups(): Promise<readonly string[]>
  save(group: string, state: Uint8Array, epoch: number): Promise<void>
}

/**
 * A daemon's voter for all groups: the acceptor plus persistence. The voter replies only once its state is on disk. A
 * failed write may or may not have reached the disk, so each later request for that group first repeats the write. To
 * the other nodes, that is the same as a slow disk and a lost reply.
 */
export interface Voter {
  answer(request: VoterRequest): Promise<VoterReply>
  /**
   * Returns the stored state, or null if this node never voted for the group. Throws `corrupt` if the state is damaged.
   */
  recall(group: string): Promise<VoterState | null>
  /** Applies `change` to the voter's state and persists the result. Serialized with the group's requests. */
  update(group: string, change: (state: VoterState | null) => VoterState | null): Promise<void>
}

export function createVoter(
  context: VoterContext,
  store: VoterStore,
  openPlanBytes: (bytes: Uint8Array) => VoterState['plan'],
): Voter {
  const states = new Map<string, VoterState | null>()
  const unsaved = new Map<string, VoterState>()
  const queues = new Map<string, Promise<unknown>>()

  const load = async (group: string): Promise<VoterState | null> => {
    let state = states.get(group)
    if (state === undefined) {
      const bytes = await store.load(group)
      state = bytes === undefined ? null : await decodeState(bytes, openPlanBytes)
      states.set(group, state)
    }
    return state
  }

  const save = async (group: string, state: VoterState): Promise<void> => {
    unsaved.set(group, state)
    await store.save(group, encodeState(state), state.first.epoch)
    unsaved.delete(group)
    states.set(group, state)
  }

  const step = async <T extends { state: VoterState | null }>(
    group: string,
    next: (state: VoterState | null) => T,
  ): Promise<T> => {
    const pending = unsaved.get(group)
    if (pending !== undefined) await save(group, pending)
    const state = await load(group)
    const result = next(state)
    if (result.state !== state && result.state !== null) await save(group, result.state)
    return result
  }

  /** Serializes the requests of one group, so that each sees the state that the previous one persisted. */
  const serialize = <T>(group: string, task: () => Promise<T>): Promise<T> => {
    const mine = (queues.get(group) ?? Promise.resolve()).then(task)
    queues.set(
      group,
      mine.catch(() => undefined),
    )
    return mine
  }

  return {
    answer: request =>
      serialize(request.group, async () => (await step(request.group, state => vote(state, request, context))).reply),
    update: (group, change) =>
      serialize(group, async () => void (await step(group, state => ({ state: change(state) })))),
    recall: group => serialize(group, () => load(group)),
  }
}

const MAX_STATE_BYTES = 1024 * 1024

export function encodeState(state: VoterState): Uint8Array {
  return encode([
    encodeValue(state.first),
    [state.promised.round, state.promised.node],
    [state.accepted.round, state.accepted.node],
    encodeValue(state.value),
    state.plan?.bytes ?? null,
  ])
}

/**
 * Decodes the output of `encodeState`. Rejects with `corrupt` on any other input, since a voter must not guess its
 * state. Awaits `pause` before parsing each large part.
 */
export async function decodeState(
  bytes: Uint8Array,
  openPlanBytes: (bytes: Uint8Array) => VoterState['plan'],
  pause?: () => Promise<void> | undefined,
): Promise<VoterState> {
  const part = async <T>(parse: (bytes: Uint8Array) => T, encoded: Uint8Array): Promise<T> => {
    await pause?.()
    return parse(encoded)
  }
  try {
    const [first, promised, accepted, value, plan] = decode(bytes, MAX_STATE_BYTES) as [
      Uint8Array,
      [number, NodeId],
      [number, NodeId],
      Uint8Array,
      Uint8Array | null,
    ]
    return {
      first: await part(decodeValue, first),
      promised: { round: promised[0], node: promised[1] },
      accepted: { round: accepted[0], node: accepted[1] },
      value: await part(decodeValue, value),
      plan: plan === null ? null : await part(openPlanBytes, plan),
    }
  } catch (cause) {
    throw new FleetError('corrupt', 'cannot decode the ledger state on disk', { cause })
  }
}
