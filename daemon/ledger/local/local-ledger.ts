import { type Digest, open, PLAN, toFleetError } from '../../../protocol/index.ts'
import {
  applyLocally,
  decodeLocal,
  emptyLocalState,
  encodeLocal,
  isRefusal,
  type LedgerAction,
  type LocalState,
  localLedgerOf,
  type ProposerOutcome,
  withLocalLedger,
} from '../../../rollout/index.ts'
import { createSerialQueue } from '../../base/serial-queue.ts'
import type { NodeContext } from '../../cluster/node-context.ts'

/**
 * Stores this node's local ledgers, per group. A group's ledgers are kept after the node leaves that group, so that
 * generation numbers are not reused if the node returns.
 */
export interface LocalLedgerStore {
  /** Returns the local ledgers, reading them from disk on first use. Throws `corrupt`. */
  load(): Promise<LocalState>
  /** Returns the cached local ledgers, or undefined if they are not loaded yet. */
  known(): LocalState | undefined
  /** Applies an action to a layer's local ledger and saves the result. A failed disk write returns `no-quorum`. */
  propose(layer: string, action: LedgerAction): Promise<ProposerOutcome>
  setDismissed(plans: readonly Digest[]): Promise<void>
}

export function createLocalLedgerStore(context: NodeContext, onChange: () => void): LocalLedgerStore {
  const { dataDir, network, trust, labels } = context
  const loaded = new Map<string, LocalState>()
  const enqueue = createSerialQueue()

  const load = async (): Promise<LocalState> => {
    const group = labels().group
    let state = loaded.get(group)
    if (state === undefined) {
      const bytes = await dataDir.local.load(group)
      // Do not recheck a stored plan's signers: they were authorized at acceptance, and may have been removed since.
      const openPlan = (plan: Uint8Array) => open(PLAN, trust.demand().fleet, plan)
      state = bytes === undefined ? emptyLocalState(group, network.self) : decodeLocal(bytes, openPlan)
      loaded.set(group, state)
    }
    return state
  }

  const save = async (state: LocalState): Promise<void> => {
    const { group } = state.initial.value
    await dataDir.local.save(group, encodeLocal(state))
    loaded.set(group, state)
  }

  const write = async (layer: string, action: LedgerAction): Promise<ProposerOutcome> => {
    const state = await load()
    const before = localLedgerOf(state, layer)
    const result = applyLocally(before, action, network.self)
    if (isRefusal(result)) return { type: 'refused', refusal: result, value: before.value }
    try {
      await save(withLocalLedger(state, result))
    } catch (error) {
      return { type: 'no-quorum', reason: `failed to write this node's local ledger: ${toFleetError(error).message}` }
    }
    onChange()
    return { type: 'committed', value: result.value }
  }

  return {
    load,
    known: () => loaded.get(labels().group),
    propose: (layer, action) => enqueue(() => write(layer, action)),
    setDismissed: dismissed => enqueue(async () => save({ ...(await load()), dismissed })),
  }
}
