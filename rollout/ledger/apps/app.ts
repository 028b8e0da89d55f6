import { createHash } from 'node:crypto'
import type { Millis } from '../../../protocol/index.ts'
import { emptyBits } from '../state/bits.ts'
import type { App, AppLedger, AppState, Permit, Reason } from '../state/state.ts'
import { disrupts } from './budget.ts'
import { awaitedApps, stepOf } from './stack-state.ts'

export const operatorReason = (detail: string): Reason => ({ code: 'operator', detail })

/** The fields of an app that has no rollout. */
export const NO_ROLLOUT = {
  phase: 'idle',
  plan: null,
  local: false,
  resumeTo: null,
  wave: 0,
  soakUntil: 0 as Millis,
  ok: emptyBits(0),
  failed: emptyBits(0),
  writtenOff: emptyBits(0),
  orders: [],
  reason: operatorReason(''),
  terms: null,
  before: null,
  stopped: false,
  incoming: [],
  lost: [],
  hasStalled: false,
} as const

const NEW_APP: App = {
  ...NO_ROLLOUT,
  layer: '',
  generation: 0,
  progressAt: 0 as Millis,
  history: [],
  target: null,
  budget: { hosts: 1, perZone: null },
  placement: null,
  assignment: null,
  undeployedFrom: null,
}

export const newApp = (layer: string): App => ({ ...NEW_APP, layer })

export const fingerprintOf = (name: string): number => createHash('sha256').update(name).digest().readUIntBE(0, 6)

const seenBy = (layer: string, permit: Permit): Permit =>
  (permit.app ?? layer) === layer ? permit : { ...permit, kind: 'reboot', seat: undefined }

/** Returns one app's view of the ledger. An app that the ledger does not list gets an empty initial state. */
export function stateOf(ledger: AppLedger, layer: string): AppState {
  const { group, version, denied, fenced, overflow, removed } = ledger
  const listed = ledger.apps.find(each => each.layer === layer)
  const app = listed ?? newApp(layer)
  const permits = ledger.permits
    .filter(permit => permit.kind === 'drain' || disrupts(app, permit))
    .map(permit => seenBy(layer, permit))
  const isRemoved = listed === undefined && removed.length > 0 && removed.includes(fingerprintOf(layer))
  const state = { ...app, group, version, permits, denied, fenced, overflow, isRemoved, hasOwnBudget: true }
  const step = ledger.stacks && stepOf(ledger, app.generation)?.step.state
  if (step === undefined) return state
  const waitsFor = awaitedApps(ledger, app.generation)
  return { ...state, step, ...(waitsFor && { waitsFor }) }
}

/** Writes an app's state and denied images back to the ledger. Changes to permits and write-offs are not copied. */
export function withState(ledger: AppLedger, state: AppState): AppLedger {
  const {
    group: _g,
    version: _v,
    permits: _p,
    fenced: _f,
    isRemoved: _r,
    hasOwnBudget: _b,
    step: _s,
    waitsFor: _w,
    denied,
    overflow,
    ...app
  } = state
  const at = ledger.apps.findIndex(({ layer }) => layer === app.layer)
  const apps = at < 0 ? [...ledger.apps, app] : ledger.apps.with(at, app)
  return { ...ledger, apps, denied, ...(overflow === undefined ? {} : { overflow }) }
}
