import {
  emptyLocalState,
  followedLedgers,
  isLocalToken,
  type LedgerAction,
  type LedgerValue,
  type LocalLedger,
  type LocalView,
  localKeyOf,
  localLedgerOf,
  type PlanLookup,
  type ProposerOutcome,
  singleNodePlan,
} from '../../rollout/index.ts'
import { wallClock } from '../base/clock.ts'
import { createListeners } from '../base/listeners.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { createLocalLedgerStore } from './local-ledger.ts'
import { createLocalSync, hostOf, type LocalSync, type LocalSyncInit } from './local-sync.ts'

/** A ledger value, with the plans that it refers to. */
export interface EffectiveLedger {
  readonly value: LedgerValue
  readonly plans: PlanLookup
}

/** The ledger that a layer follows: its group's or, for a plan with `coordination: local`, a local one. */
export interface FollowedLedger {
  propose(action: LedgerAction, signal: AbortSignal): Promise<ProposerOutcome>
  /** Reads the ledger that granted the permit `token`, or the followed one for null. Null if there is no quorum. */
  read(token: number | null, signal: AbortSignal): Promise<LedgerValue | null>
}

/** The ledgers that this host's layers follow. */
export interface HostLedger extends LocalSync {
  /** Without a layer, it is the group's ledger, though a permit always returns to the ledger that granted it. */
  of(layer?: string): FollowedLedger
  /** The local ledgers in effect, by app, oldest first. */
  local(): ReadonlyMap<string, EffectiveLedger>
  /** The key in `local` of the ledger that a layer follows. Undefined if it follows the group's. */
  localKeyOf(layer: string): string | undefined
  /** The listener is called when the local ledgers have been loaded or have changed. */
  subscribe(listener: () => void): void
}

export function createHostLedger(context: NodeContext, init: LocalSyncInit): HostLedger {
  const { groups, plans } = init
  const node = context.network.self
  const ownGroup = (): string => context.labels().group
  const changes = createListeners()
  const own = createLocalLedgerStore({
    node,
    group: ownGroup,
    store: context.dataDir.local,
    fleet: () => context.trust.demand().fleet,
    onChange: changes.emit,
  })
  const sync = createLocalSync(context, own, init)

  const view = (): LocalView => ({
    ...hostOf(context, init.selectors),
    state: own.known() ?? emptyLocalState(ownGroup(), node),
    group: groups.known(ownGroup()),
    plans: plans.of(ownGroup()),
  })
  const keyOf = (layer: string | undefined): string | undefined => layer && localKeyOf(view(), layer)

  /** The key of the local ledger that granted a permit. For one that has been released, the layer's own will do. */
  async function keyOfPermit(token: number, layer: string | undefined): Promise<string | undefined> {
    if (!isLocalToken(token)) return undefined
    const { ledgers } = await own.load()
    return ledgers.find(({ value }) => value.permits.some(permit => permit.token === token))?.plan?.body.layer ?? layer
  }

  function entryOf(ledger: LocalLedger): [string, EffectiveLedger] {
    const plan = singleNodePlan(ledger.plan!, node)
    return [plan.body.layer, { value: ledger.value, plans: id => (id === plan.id ? plan : undefined) }]
  }

  return {
    ...sync,
    of: layer => ({
      async propose(action, signal) {
        const key = action.type === 'release' ? await keyOfPermit(action.token, layer) : keyOf(layer)
        if (key !== undefined) return own.propose(key, action)
        if (action.type === 'unwell' && action.inconclusive)
          return { type: 'no-quorum', reason: "this layer follows its group's ledger" }
        // Layers stamp actions with the trusted clock. The group's ledger uses wall clocks, as other hosts do.
        return groups.propose(ownGroup(), 'now' in action ? { ...action, now: wallClock() } : action, signal)
      },
      async read(token, signal) {
        const key = token === null ? keyOf(layer) : await keyOfPermit(token, layer)
        return key === undefined ? groups.read(ownGroup(), signal) : localLedgerOf(await own.load(), key).value
      },
    }),
    local: () => new Map(followedLedgers(view()).map(entryOf)),
    localKeyOf: keyOf,
    subscribe: changes.subscribe,
    async start() {
      await sync.start()
      changes.emit()
    },
  }
}

/** The local ledgers that are ahead of what this host last heard of a group. Reports use them if it has no quorum. */
export const ledgersAhead = (
  local: ReadonlyMap<string, EffectiveLedger>,
  group: string,
  known: LedgerValue | undefined,
): [app: string, ledger: EffectiveLedger][] =>
  [...local].filter(([, { value }]) => value.group === group && value.generation > (known?.generation ?? 0))
