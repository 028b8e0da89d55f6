import {
  type Digest,
  decode,
  encode,
  FleetError,
  type NodeId,
  type Plan,
  type Statement,
} from '../../../protocol/index.ts'
import { initialAfter } from '../legacy/shared-local-ledger.ts'
import { decodeValue, encodeValue } from '../paxos/messages.ts'
import { withExclusionsOf } from '../rules/exclusions.ts'
import type { LedgerValue } from '../state/value.ts'
import { type LocalLedger, localGenesis } from './ledger.ts'

/**
 * Everything that a node stores about one group's plans with `coordination: local`, which it runs without the voters.
 */
export interface LocalState {
  /**
   * The starting value of each app's local ledger, which this node keeps by itself. A plan is refused unless its
   * generation is higher than this value's.
   */
  readonly initial: LocalLedger
  /** One local ledger per app, in ascending order of generation. */
  readonly ledgers: readonly LocalLedger[]
  /**
   * Plans that the group withdrew or superseded. Persisted, since the group's ledger may be unreachable after a
   * restart.
   */
  readonly dismissed: readonly Digest[]
}

export const emptyLocalState = (group: string, node: NodeId): LocalState => ({
  initial: localGenesis(group, node),
  ledgers: [],
  dismissed: [],
})

/**
 * Updates `own` with the state that all of a node's local ledgers share: the next permit token, and the images that are
 * denied because they failed.
 */
function withShared(own: LocalLedger, { ledgers }: LocalState): LocalLedger {
  const values = ledgers.map(({ value }) => value)
  const nextToken = Math.max(own.value.nextToken, ...values.map(value => value.nextToken))
  const { denied, overflow } = values.reduce<LedgerValue>(withExclusionsOf, own.value)
  return { ...own, value: { ...own.value, nextToken, denied, ...(overflow && { overflow }) } }
}

export const localLedgerOf = (state: LocalState, layer: string): LocalLedger =>
  withShared(state.ledgers.find(({ plan }) => plan?.body.layer === layer) ?? state.initial, state)

export const withLocalLedger = (state: LocalState, ledger: LocalLedger): LocalState => ({
  ...state,
  ledgers: [...state.ledgers.filter(({ plan }) => plan?.body.layer !== ledger.plan?.body.layer), ledger].sort(
    (a, b) => a.value.generation - b.value.generation,
  ),
})

type Packed = [value: Uint8Array, plan: Uint8Array | null]
type Retries = Record<Digest, LocalLedger['retries']>
type Stored = [...Packed, { initial: Packed; others: Packed[]; dismissed: Digest[]; retries?: Retries }?]

const pack = ({ value, plan }: LocalLedger): Packed => [encodeValue(value), plan?.bytes ?? null]

/**
 * Encodes the local state with the active ledger first, because fleetd 0.1 and 0.2 read only the first ledger. This
 * lets a host be downgraded in the middle of a replacement.
 */
export function encodeLocal(state: LocalState): Uint8Array {
  const { initial, ledgers, dismissed } = state
  const first = ledgers.findLast(({ value }) => value.permits.length > 0) ?? ledgers.at(-1) ?? initial
  const others = ledgers.filter(ledger => ledger !== first).map(pack)
  const retries = Object.fromEntries(ledgers.flatMap(each => (each.retries ? [[each.plan!.id, each.retries]] : [])))
  return encode([...pack(withShared(first, state)), { initial: pack(initial), others, dismissed, retries }])
}

/** Decodes the output of `encodeLocal` or of an older fleetd, or throws `corrupt`. `open` decodes a plan. */
export function decodeLocal(bytes: Uint8Array, open: (plan: Uint8Array) => Statement<Plan>): LocalState {
  try {
    const [value, plan, rest] = decode(bytes, bytes.byteLength) as Stored
    const unpack = ([packedValue, packedPlan]: Packed): LocalLedger => {
      const value = decodeValue(packedValue)
      if (value.format !== undefined)
        throw new TypeError(
          "the local ledger is stored in the per-app format, which is valid only for a group's ledger",
        )
      const retries = value.plan === null ? undefined : rest?.retries?.[value.plan]
      return { value, plan: packedPlan === null ? null : open(packedPlan), ...(retries && { retries }) }
    }
    const first = unpack([value, plan])
    const state =
      rest === undefined
        ? { initial: initialAfter(first.value), ledgers: [], dismissed: [] }
        : { initial: unpack(rest.initial), ledgers: rest.others.map(unpack), dismissed: rest.dismissed }
    return first.plan === null ? state : withLocalLedger(state, first)
  } catch (cause) {
    throw new FleetError('corrupt', "cannot decode this node's local ledger", { cause })
  }
}
