import { type Digest, type Health, INSTALLED_SYSTEM, type Millis, millis } from '../../protocol/index.ts'
import type { ReplacementState } from './state.ts'
import type { ReplacementTarget } from './target.ts'
import type { Attempts, Intent, Outcome, ReplaceIntent, SwitchReport } from './types.ts'

// A system is a layer whose flip may reboot the host. Its empty slot is the installed system, which serves, so it is
// replaced under a permit like any image. Each try costs every app a reboot, so tries are counted on disk.

/** How often a host boots one image of a plan without a verdict on it, or to catch up with it. */
const MAX_ATTEMPTS = 3

interface Seen {
  readonly health: Health
  readonly reason: string
}

/** A system is healthy only if the apps that were healthy before it are too. One that was removed since is null. */
export function systemHealth(own: Seen, apps: Readonly<Record<string, Seen | null>>, intent: Intent | null): Seen {
  if (own.health !== 'passing' || intent?.act !== 'replace') return own
  for (const name of intent.before?.healthy ?? []) {
    if (apps[name] === null) continue
    const { health, reason } = apps[name] ?? { health: 'failing', reason: 'the host no longer has this layer' }
    if (health !== 'passing') return { health, reason: `${name} was healthy before, and is not now: ${reason}` }
  }
  return own
}

export const isEmpty = ({ current }: ReplacementState): boolean => current === null || current === INSTALLED_SYSTEM

export const isRebooting = ({ system, stage }: ReplacementState): boolean =>
  system !== null && (stage.at === 'flipping' || stage.at === 'reverting') && stage.again === null

/** The driver's report, if it is about this intent's flip. */
export const reportOn = ({ system }: ReplacementState, intent: Intent): SwitchReport | undefined =>
  intent.act === 'replace' && system?.report?.token === intent.token ? system.report : undefined

/** How often the host has tried this image of this plan. */
export const timesTried = ({ attempts }: ReplacementState, plan: Digest, image: Digest): number =>
  attempts?.plan === plan && attempts.image === image ? attempts.times : 0

/** The record to store when a permit is released, if it changes. */
export function attemptsAfter(
  m: ReplacementState,
  { plan, to: image, kind, converges, inconclusiveAt, unproven }: ReplaceIntent,
  outcome: Outcome,
  reason: string,
): Attempts | undefined {
  if (m.system === null) return undefined
  const tried = { plan, image, times: timesTried(m, plan, image) + 1 }
  // An image that has worked elsewhere, or here, is not given up for what may have been a power cut.
  const isFinal = inconclusiveAt === undefined && (unproven !== true || (kind === 'replace' && converges !== true))
  if (outcome === 'rolledback') return { ...tried, failure: isFinal ? reason : null }
  return outcome === 'ok' && converges === true && kind !== 'renew' ? { ...tried, failure: null } : undefined
}

/** Why the host does not boot this image again until there is a new plan, if so. */
export function reasonToGiveUp(m: ReplacementState, wanted: ReplacementTarget): string | undefined {
  const { plan, image, version, kind, converges } = wanted
  const times = timesTried(m, plan, image)
  const failure = times === 0 ? null : m.attempts!.failure
  const isUndo = kind === 'revert' && !converges
  const remedy = `it is not booted again until ${isUndo ? 'the rollout is resumed' : 'it is rolled out again'}`
  if (failure !== null) return `${version} failed on this host (${failure}); ${remedy}`
  return (converges || kind === 'revert') && times >= MAX_ATTEMPTS
    ? `this host has booted ${version} ${times} times, and has left it each time; ${remedy}`
    : undefined
}

/** A network that comes up late in a boot is no outage, so only the second half of the deadline counts. */
export const outagesCountFrom = ({ system }: ReplacementState, flippedAt: Millis, deadline: number): Millis =>
  system === null ? flippedAt : millis(flippedAt + deadline / 2)
