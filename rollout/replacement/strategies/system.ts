import { type Digest, type Health, INSTALLED_SYSTEM } from '../../../protocol/index.ts'
import { isLocalToken } from '../../ledger/local/ledger.ts'
import type { ReplacementTarget } from '../target.ts'
import type { Attempts, Intent, Outcome, ReplaceIntent, SystemInit } from '../types.ts'
import { IN_PLACE, isIrreversible } from './in-place.ts'
import type { Progress, ReplacementStrategy } from './strategy.ts'

/** How often a host boots one image under one plan, when it rolls back or installs an update that it missed. */
const MAX_ATTEMPTS = 3

const ON_TRIAL_WITHOUT_PERMIT =
  'the host is on a trial boot of a new OS image but has no permit to update; it will reboot into the previous OS when the trial times out'

/**
 * Replaces the operating system. Without an image, the layer runs the host's original system, so even its first install
 * needs a permit. Every attempt takes all apps down, so attempts are counted on disk.
 */
export function systemStrategy(init: SystemInit): ReplacementStrategy {
  let { attempts } = init
  const tried = (plan: Digest, image: Digest): Attempts =>
    attempts?.plan === plan && attempts.image === image ? attempts : { plan, image, times: 0, failure: null }
  const system: ReplacementStrategy = {
    ...IN_PLACE,
    withoutImage: 'installed-system',
    reboots: true,
    // A switch command that failed halfway may have broken the network.
    failedFlip: { symptom: 'flip-failed', rereads: false },
    wording: { ...IN_PLACE.wording, stillUnhealthy: '; the old system is not healthy either' },
    refuse(layer, move) {
      const reason = move.type === 'replace' && reasonToGiveUp(move.wanted, tried(move.wanted.plan, move.wanted.image))
      return IN_PLACE.refuse(layer, move) ?? (reason ? { state: 'failed', reason } : undefined)
    },
    progress: (layer, intent) => reportedProgress(init, intent) ?? IN_PLACE.progress(layer, intent),
    // Suspect the new system if the host is cut off, unless it is a device that is often offline anyway.
    whenOverdue: (layer, intent, wasCutOff) =>
      wasCutOff && !isLocalToken(intent.token) ? 'go-back' : IN_PLACE.whenOverdue(layer, intent, wasCutOff),
    wayBack(layer, intent) {
      if (intent.from !== INSTALLED_SYSTEM) return IN_PLACE.wayBack(layer, intent)
      if (layer.current === INSTALLED_SYSTEM) return 'undrain'
      return init.isRestorable && !isIrreversible(layer, intent) ? 'flip' : 'none'
    },
    strikes: (_, { plan, image }, token) => (isLocalToken(token) ? undefined : tried(plan, image).times),
    endAttempt(intent, outcome, reason) {
      const counted = countAttempt(tried(intent.plan, intent.to), intent, outcome, reason)
      attempts = counted ?? attempts
      return counted === undefined ? {} : { attempts: counted }
    },
    forgetAttempts() {
      attempts = null
    },
  }
  return init.hasTrial ? withTrialBoot(system, init.isOnTrial) : system
}

/**
 * Boots a new system once, so that any reset returns to the old one. The new one is committed before the permit is
 * released, or a reset could bring the old system back while the update is reported as successful.
 */
function withTrialBoot(system: ReplacementStrategy, startsOnTrial: boolean): ReplacementStrategy {
  let isOnTrial = startsOnTrial
  return {
    ...system,
    finalStages: ['committing'],
    wording: { ...system.wording, commitFailed: 'cannot make the new system image the boot default' },
    failedFlip: { symptom: 'trial-incomplete', rereads: true },
    refuse: (layer, move) =>
      isOnTrial ? { state: 'verifying', reason: ON_TRIAL_WITHOUT_PERMIT } : system.refuse(layer, move),
    observe(layer, input) {
      if (input.type === 'committed') isOnTrial = false
      system.observe(layer, input)
    },
    // A trial must end, by keeping the new system or by rebooting into the old one.
    outlivesPermit: (layer, intent) => system.progress(layer, intent) !== undefined,
    whenOverdue: () => 'go-back',
    // In a reinstall, the slot on trial holds the same image as the previous one.
    wayBack: ({ current }, { from }) => (current === from && !isOnTrial ? 'undrain' : 'flip'),
  }
}

/** Returns what the driver found at startup, if that is about this update and the intent does not know better. */
function reportedProgress({ report }: SystemInit, { token, failure }: ReplaceIntent): Progress | undefined {
  if (report?.token !== token || failure !== null) return undefined
  if (report.state !== 'failed') return { type: report.state === 'on-trial' ? 'switched' : report.state }
  return { type: 'failed', reason: report.reason, symptom: report.isUnproven ? 'trial-incomplete' : 'flip-failed' }
}

/** Returns the new count of boot attempts, or undefined if this attempt does not count. */
function countAttempt(before: Attempts, intent: ReplaceIntent, outcome: Outcome, reason: string): Attempts | undefined {
  const { kind, converges, inconclusiveAt, unproven } = intent
  const times = before.times + 1
  // If the image has worked before, on any host, allow a retry after a failure that may have been a power cut.
  const isFinal = inconclusiveAt === undefined && (unproven !== true || (kind === 'replace' && converges !== true))
  if (outcome === 'rolledback') return { ...before, times, failure: isFinal ? reason : null }
  return outcome === 'ok' && converges === true && kind !== 'renew' ? { ...before, times, failure: null } : undefined
}

/** Returns why the host has stopped trying to boot this image, or undefined if it may try again. */
function reasonToGiveUp(
  { version, kind, converges }: ReplacementTarget,
  { times, failure }: Attempts,
): string | undefined {
  const isUndo = kind === 'revert' && !converges
  const remedy = `the host will not boot this image again until ${isUndo ? 'the rollout is resumed' : 'it is rolled out again'}`
  if (failure !== null) return `${version} failed on this host (${failure}); ${remedy}`
  return (converges || kind === 'revert') && times >= MAX_ATTEMPTS
    ? `this host tried ${times} times to switch to ${version}, but ended up on the old system each time; ${remedy}`
    : undefined
}

interface Seen {
  readonly health: Health
  readonly reason: string
}

/**
 * Returns a new system's health, which is passing only if every app that was healthy before the update is passing too.
 * An app that has since been removed is null in `apps`, and is ignored.
 */
export function systemHealth(own: Seen, apps: Readonly<Record<string, Seen | null>>, intent: Intent | null): Seen {
  if (own.health !== 'passing' || intent?.act !== 'replace') return own
  for (const name of intent.before?.healthy ?? []) {
    if (apps[name] === null) continue
    const { health, reason } = apps[name] ?? { health: 'failing', reason: 'the host no longer has this layer' }
    if (health !== 'passing')
      return { health, reason: `${name} was healthy before the system update, but is not now: ${reason}` }
  }
  return own
}
