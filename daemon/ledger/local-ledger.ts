import { type FleetId, type NodeId, open, PLAN, toFleetError } from '../../protocol/index.ts'
import {
  applyLocally,
  decodeLocal,
  encodeLocal,
  isRefusal,
  type LedgerAction,
  type LocalLedger,
  localGenesis,
  type ProposerOutcome,
} from '../../rollout/index.ts'
import { createSerialQueue } from '../base/serial-queue.ts'

/** This node's local ledger on disk. Each group that it has been in has its own, so generations never repeat. */
export interface LocalLedgerStore {
  /** Reads the disk on first use. Throws `corrupt`. */
  load(): Promise<LocalLedger>
  /** Undefined until it is loaded. */
  known(): LocalLedger | undefined
  /** Resolves when the result is on disk. The disk is the only voter, so a failed write gives `no-quorum`. */
  propose(action: LedgerAction): Promise<ProposerOutcome>
}

export function createLocalLedgerStore(init: {
  readonly node: NodeId
  readonly group: () => string
  readonly fleet: () => FleetId
  readonly store: {
    load(group: string): Promise<Uint8Array | undefined>
    save(group: string, ledger: Uint8Array): Promise<void>
  }
  readonly onChange: () => void
}): LocalLedgerStore {
  const { node, store } = init
  const loaded = new Map<string, LocalLedger>()
  const enqueue = createSerialQueue()

  const load = async (): Promise<LocalLedger> => {
    const group = init.group()
    let ledger = loaded.get(group)
    if (ledger === undefined) {
      const bytes = await store.load(group)
      // A stored plan's signers were authorized when it was accepted. The operators may have changed since.
      ledger =
        bytes === undefined ? localGenesis(group, node) : decodeLocal(bytes, plan => open(PLAN, init.fleet(), plan))
      loaded.set(group, ledger)
    }
    return ledger
  }

  const write = async (action: LedgerAction): Promise<ProposerOutcome> => {
    const before = await load()
    const result = applyLocally(before, action, node)
    if (isRefusal(result)) return { type: 'refused', refusal: result, value: before.value }
    const { group } = result.value
    try {
      await store.save(group, encodeLocal(result))
    } catch (error) {
      return { type: 'no-quorum', reason: `failed to write this node's local ledger: ${toFleetError(error).message}` }
    }
    loaded.set(group, result)
    init.onChange()
    return { type: 'committed', value: result.value }
  }

  return {
    load,
    known: () => loaded.get(init.group()),
    propose: action => enqueue(() => write(action)),
  }
}
