import { type FleetId, type NodeId, open, PLAN, toFleetError } from '../../protocol/index.ts'
import {
  type Action,
  applyLocally,
  decodeLocal,
  encodeLocal,
  isRefusal,
  type LocalLedger,
  localGenesis,
} from '../../rollout/index.ts'
import type { Proposal } from './access.ts'

/** This node's own ledger on its own disk: one for each group that it has been of, so that a generation is never counted twice. */
export interface OwnLedger {
  /** Reads what is on disk, once. Throws `corrupt`. */
  load(): Promise<LocalLedger>
  /** Undefined until it was loaded. */
  known(): LocalLedger | undefined
  /** Resolves once the disk has what became of it; `no-quorum` when the disk refuses, the only voter that there is. */
  propose(action: Action): Promise<Proposal>
}

export function createOwnLedger(init: {
  readonly node: NodeId
  readonly group: () => string
  readonly fleet: () => FleetId
  readonly store: {
    load(group: string): Promise<Uint8Array | undefined>
    save(group: string, ledger: Uint8Array): Promise<void>
  }
  readonly onChange: () => void
}): OwnLedger {
  const { node, store } = init
  const held = new Map<string, LocalLedger>()
  let turn: Promise<unknown> = Promise.resolve()

  const load = async (): Promise<LocalLedger> => {
    const group = init.group()
    let ledger = held.get(group)
    if (ledger === undefined) {
      const bytes = await store.load(group)
      // A kept plan's right to be said was checked when it was taken; operators come and go.
      ledger =
        bytes === undefined ? localGenesis(group, node) : decodeLocal(bytes, plan => open(PLAN, init.fleet(), plan))
      held.set(group, ledger)
    }
    return ledger
  }

  const write = async (action: Action): Promise<Proposal> => {
    const before = await load()
    const result = applyLocally(before, action, node)
    if (isRefusal(result)) return { type: 'refused', refusal: result, value: before.value }
    const { group } = result.value
    try {
      await store.save(group, encodeLocal(result))
    } catch (error) {
      return { type: 'no-quorum', reason: `this node's own ledger cannot be written: ${toFleetError(error).message}` }
    }
    held.set(group, result)
    init.onChange()
    return { type: 'committed', value: result.value }
  }

  return {
    load,
    known: () => held.get(init.group()),
    propose(action) {
      const mine = turn.then(() => write(action))
      turn = mine.catch(() => undefined)
      return mine
    },
  }
}
