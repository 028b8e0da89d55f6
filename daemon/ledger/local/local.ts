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
  UNHEALTHY,
} from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import { createListeners } from '../../base/listeners.ts'
import type { LedgerContext } from '../context.ts'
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
  /**
   * Reads the ledger that granted the permit `token`, or the layer's current ledger if `token` is null. Returns null if
   * there is no quorum.
   */
  read(token: number | null, signal: AbortSignal): Promise<LedgerValue | null>
  /** Whether this host has ever started a local plan in its group, and so may have abandoned a permit. */
  hasLocalLedger(): boolean
}

/** Gives each layer of this host the ledger that grants its permits: the group's, or one local to this host. */
export interface HostLedger extends LocalSync {
  /**
   * Returns the ledger that `layer` follows, or the group's ledger if no layer is given. A request to return a permit
   * always goes to the ledger that granted that permit.
   */
  of(layer?: string): FollowedLedger
  /**
   * The ledgers that this host keeps alone for plans with `coordination: local` and still follows, by app, oldest
   * first.
   */
  local(): ReadonlyMap<string, EffectiveLedger>
  /** Returns the key in `local()` of a layer's local ledger, or undefined if the layer follows the group's ledger. */
  localKeyOf(layer: string): string | undefined
  /** The listener is called when the local ledgers have been loaded or have changed. */
  subscribe(listener: () => void): void
}

export function createHostLedger(context: LedgerContext, init: LocalSyncInit): HostLedger {
  const { groups } = init
  const node = context.network.self
  const ownGroup = (): string => context.labels().group
  const changes = createListeners()
  const own = createLocalLedgerStore(context, changes.emit)
  const sync = createLocalSync(context, own, init)

  const view = (): LocalView => ({
    ...hostOf(context, init.selectors),
    state: own.known() ?? emptyLocalState(ownGroup(), node),
    group: groups.known(ownGroup()),
    plans: context.plans.of(ownGroup()),
  })
  const keyOf = (layer: string | undefined): string | undefined => layer && localKeyOf(view(), layer)

  /** Returns the key of the local ledger that granted a permit. Falls back to `layer` if the permit was released. */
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
        if (action.type === UNHEALTHY && action.inconclusive)
          return {
            type: 'no-quorum',
            reason:
              "cannot record the update as inconclusive: only rollouts with --coordination local allow that result, and this one uses the group's ledger",
          }
        // The action was timestamped with the clock used for expiry checks. Use wall-clock time instead, as all hosts
        // do in the group's ledger.
        return groups.propose(ownGroup(), 'now' in action ? { ...action, now: wallClock() } : action, signal)
      },
      hasLocalLedger: () => own.known()?.ledgers.length !== 0,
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

/**
 * Returns the local ledgers that are newer than `known`, this host's cached copy of the group's ledger. Status reports
 * use them when the group has no quorum.
 */
export const ledgersAhead = (
  local: ReadonlyMap<string, EffectiveLedger>,
  group: string,
  known: LedgerValue | undefined,
): [app: string, ledger: EffectiveLedger][] =>
  [...local].filter(([, { value }]) => value.group === group && value.generation > (known?.generation ?? 0))
