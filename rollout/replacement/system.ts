import { type Digest, type Health, INSTALLED_SYSTEM, type Millis, millis } from '../../protocol/index.ts'
import type { ReplacementState } from './state.ts'
import type { ReplacementTarget } from './target.ts'
import type { Attempts, Intent, Outcome, ReplaceIntent, SwitchReport } from './types.ts'

// Rules for system layers, whose flip may reboot the host. Without an image, such a layer runs the host's original
// system, so even its first install needs a permit. Every attempt takes all apps down, so attempts are counted on disk.

/**
 * The maximum number of boot attempts per image and plan. It applies when a host rolls back, or installs an update that
 * it missed.
 */
const MAX_ATTEMPTS = 3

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

export const isEmpty = ({ current }: ReplacementState): boolean => current === null || current === INSTALLED_SYSTEM

export const isRebooting = ({ system, stage }: ReplacementState): boolean =>
  system !== null && (stage.at === 'flipping' || stage.at === 'reverting') && stage.again === null

/** Returns the driver's startup report on an operating system switch, if that switch ran under `intent`'s permit. */
export const reportOn = ({ system }: ReplacementState, intent: Intent): SwitchReport | undefined =>
  intent.act === 'replace' && system?.report?.token === intent.token ? system.report : undefined

/** Returns how many times the host has tried to boot this image under this plan. */
export const timesTried = ({ attempts }: ReplacementState, plan: Digest, image: Digest): number =>
  attempts?.plan === plan && attempts.image === image ? attempts.times : 0

/** Returns the updated count of boot attempts to store when a permit is released, or undefined if it is unchanged. */
export function attemptsAfter(
  m: ReplacementState,
  { plan, to: image, kind, converges, inconclusiveAt, unproven }: ReplaceIntent,
  outcome: Outcome,
  reason: string,
): Attempts | undefined {
  if (m.system === null) return undefined
  const tried = { plan, image, times: timesTried(m, plan, image) + 1 }
  // If the image has worked before, on any host, allow a retry after a failure that may have been a power cut.
  const isFinal = inconclusiveAt === undefined && (unproven !== true || (kind === 'replace' && converges !== true))
  if (outcome === 'rolledback') return { ...tried, failure: isFinal ? reason : null }
  return outcome === 'ok' && converges === true && kind !== 'renew' ? { ...tried, failure: null } : undefined
}

/** Returns why the host has stopped trying to boot this image, or undefined if it may try again. */
export function reasonToGiveUp(m: ReplacementState, wanted: ReplacementTarget): string | undefined {
  const { plan, image, version, kind, converges } = wanted
  const times = timesTried(m, plan, image)
  const failure = times === 0 ? null : m.attempts!.failure
  const isUndo = kind === 'revert' && !converges
  const remedy = `the host will not boot this image again until ${isUndo ? 'the rollout is resumed' : 'it is rolled out again'}`
  if (failure !== null) return `${version} failed on this host (${failure}); ${remedy}`
  return (converges || kind === 'revert') && times >= MAX_ATTEMPTS
    ? `this host tried ${times} times to switch to ${version}, but ended up on the old system each time; ${remedy}`
    : undefined
}

/**
 * Returns the time from which a network outage, rather than the new image, is blamed if the host misses its health
 * deadline. For a system layer, outages in the first half of that period are ignored, because the host is still
 * booting.
 */
export const outagesCountFrom = ({ system }: ReplacementState, flippedAt: Millis, deadline: number): Millis =>
  system === null ? flippedAt : millis(flippedAt + deadline / 2)
