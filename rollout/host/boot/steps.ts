import { type Digest, INSTALLED_SYSTEM, type Millis } from '../../../protocol/index.ts'
import { type BootState, holds, isOnTrial, otherSlot, type SlotName, type Trial } from './state.ts'

export type BootStep =
  | { readonly type: 'save'; readonly state: BootState }
  /** Writes the partition and its kernel, and reads them back. */
  | { readonly type: 'write'; readonly slot: SlotName; readonly image: Digest }
  /**
   * Configures the boot loader. `try`: boot `slot` once. `commit`: boot `slot` by default. `back`: always boot `slot`,
   * never the other one.
   */
  | { readonly type: 'try' | 'commit' | 'back'; readonly slot: SlotName }
  /** Stops the watchdog timer, which would otherwise end the trial boot independently of fleetd. */
  | { readonly type: 'stop-timer' }
  | { readonly type: 'reboot' }

const save = (state: BootState): BootStep => ({ type: 'save', state })
const backTo = (slot: SlotName): BootStep => ({ type: 'back', slot })
const STOP_TIMER: BootStep = { type: 'stop-timer' }

const withSlot = (state: BootState, slot: SlotName, content: BootState['slots'][SlotName]): BootState => ({
  ...state,
  slots: { ...state.slots, [slot]: content },
})
const withTrial = (state: BootState, change: Partial<Trial>): BootState => ({
  ...state,
  trial: { ...state.trial!, ...change },
})

/**
 * Records the booted slot as the good one. Outside a trial, any slot that boots is accepted, whether the boot loader or
 * a person chose it.
 */
const accept = (state: BootState): BootState => ({
  ...withSlot(state, state.booted, state.slots[state.booted] ?? { image: INSTALLED_SYSTEM, marks: [] }),
  good: state.booted,
})

const fail = (state: BootState, reason: string, isUnproven: boolean): BootStep[] => [
  save(withTrial(state, { stage: 'failed', failure: { reason, isUnproven } })),
  backTo(state.good),
]

/** Whether the boot loader has started the slot that it was last asked to try. */
export type Tried = 'yes' | 'no' | 'unknown'

/** What a starting daemon knows about this boot. */
export interface BootFacts {
  readonly booted: SlotName
  /** The kernel's boot id. */
  readonly boot: string
  readonly tried: Tried
}

/** Why a machine can be back on its old system although no fleetd has run on the new one. */
const MISSED_TRIAL: Readonly<Record<Tried, string>> = {
  yes: 'the boot loader fell back to the old system: the new system failed before fleetd started',
  no: "this host's boot loader never tried the new system; check that a reboot goes through the boot loader that fleetd configures, and roll the image out again",
  unknown:
    "the machine is back on the old system, and fleetd cannot tell whether its boot loader tried the new one; check the machine's console",
}

/** Returns the steps that reconcile the stored state with the slot that booted. */
export function afterStart(stored: BootState | undefined, facts: BootFacts, now: Millis): BootStep[] {
  const { booted, boot } = facts
  const state: BootState = { slots: { a: null, b: null }, good: booted, trial: null, ...stored, booted }
  const { trial } = state
  if (trial === null) return [save(accept(state))]
  if (trial.stage === 'committed')
    return booted === trial.slot ? [save(state), STOP_TIMER] : [save(accept({ ...state, trial: null }))]
  return booted === trial.slot ? onNewSystem(state, trial, boot, now) : onOldSystem(state, trial, facts)
}

function onNewSystem(state: BootState, { stage, reachedIn }: Trial, boot: string, now: Millis): BootStep[] {
  if (stage === 'arming' || stage === 'armed') return [save(withTrial(state, { stage: 'started', reachedIn: boot }))]
  if (stage === 'committing') return commit(state, now)
  if (reachedIn === boot) return [save(state)]
  // The host should have rebooted into the old system, but booted the new one again. Accept the new system, since
  // another reboot would do the same.
  if (stage === 'abandoned') return [save(accept(state)), STOP_TIMER]
  return fail(
    state,
    'the machine was reset during the trial boot, but its boot loader did not fall back to the old system',
    true,
  )
}

function onOldSystem(state: BootState, { stage, armedIn }: Trial, { boot, tried }: BootFacts): BootStep[] {
  switch (stage) {
    case 'arming':
      return disarm(state)
    case 'armed':
      return armedIn === boot
        ? fail(
            state,
            'the machine is still on the old system: fleetd restarted, but the requested reboot did not happen',
            true,
          )
        : fail(state, MISSED_TRIAL[tried], tried !== 'yes')
    case 'started':
    case 'committing':
      return fail(
        state,
        'the boot loader fell back to the old system: the machine was reset during the trial boot',
        true,
      )
    default:
      return [save(state), backTo(state.good)]
  }
}

/**
 * Writes an image to the idle slot. Do not call this during a trial boot, when the idle slot holds the last good
 * system.
 */
export function write(state: BootState, image: Digest): BootStep[] {
  const slot = otherSlot(state.good)
  const emptied = withSlot({ ...state, trial: null }, slot, null)
  return [
    backTo(state.good),
    save(emptied),
    { type: 'write', slot, image },
    save(withSlot(emptied, slot, { image, marks: [] })),
  ]
}

/** Returns the steps that switch to the image, ending in a reboot. Returns no steps if the image already runs. */
export function flipTo(
  state: BootState,
  { image, token, isRollback }: { readonly image: Digest; readonly token: number; readonly isRollback: boolean },
  boot: string,
): BootStep[] | 'no-way-back' | 'not-staged' {
  if (isOnTrial(state)) return abandon(state, boot)
  if (isRollback) return state.slots[state.booted]?.image === image ? [] : 'no-way-back'
  if (holds(state, state.booted, image)) return []
  return state.slots[otherSlot(state.booted)]?.image === image ? arm(state, token, boot) : 'not-staged'
}

/** Returns the steps that reboot into the inactive slot for one trial boot, without making that slot the default. */
function arm(state: BootState, token: number, boot: string): BootStep[] {
  const slot = otherSlot(state.good)
  const arming: BootState = { ...state, trial: { slot, token, stage: 'arming', armedIn: boot, reachedIn: boot } }
  return [
    save(arming),
    // First make the good slot the boot loader's default. After falling back from a failed boot, the loader may still
    // prefer the other slot, and would boot it every time instead of once.
    backTo(state.good),
    { type: 'try', slot },
    save(withTrial(arming, { stage: 'armed' })),
    { type: 'reboot' },
  ]
}

/** Cancels a trial boot that has not started yet. */
export const disarm = (state: BootState): BootStep[] =>
  state.trial?.stage === 'arming' || state.trial?.stage === 'armed'
    ? [backTo(state.good), save({ ...state, trial: null })]
    : []

/** Commits the system on trial, so that it boots by default from now on. */
export function commit(state: BootState, now: Millis): BootStep[] {
  const slot = state.booted
  if (!isOnTrial(state)) return [STOP_TIMER]
  const committed = withSlot({ ...state, good: slot }, slot, { ...state.slots[slot]!, since: now })
  return [
    save(withTrial(state, { stage: 'committing' })),
    { type: 'commit', slot },
    save(withTrial(committed, { stage: 'committed' })),
    STOP_TIMER,
  ]
}

/** Abandons the trial boot of a new operating system, and reboots into the last good one. */
const abandon = (state: BootState, boot: string): BootStep[] => [
  backTo(state.good),
  save(withTrial(state, { stage: 'abandoned', reachedIn: boot })),
  { type: 'reboot' },
]

/** Deletes the record of a finished trial boot, so that its result cannot affect the next trial. */
export function forgetTrial(state: BootState): BootStep[] {
  if (state.trial === null || isOnTrial(state)) return []
  const called = disarm(state)
  return called.length > 0 ? called : [save({ ...state, trial: null })]
}
