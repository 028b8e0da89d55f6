import type { Profile } from '../profiles.ts'

/** Confirmations that bring the timeout down to its minimum: with the first report, three of five observers. */
export const MAX_CONFIRMATIONS = 2

/** Minimum timeout in ms for a `silence` suspicion: `mult * max(1, log10 N) * interval`, as in memberlist. */
export const suspicionMin = (profile: Profile, members: number): number =>
  profile.suspicionMult * Math.max(1, Math.log10(Math.max(1, members))) * profile.probeInterval

/**
 * Milliseconds from the start of a `silence` suspicion until the subject is marked failed.
 *
 * `max - (max - min) * ln(confirmations + 1) / ln(k + 1)`, at least min, with max = maxMult * min: Lifeguard
 * (arXiv 1707.00788, §IV-B) with k = 2. `confirmations` counts the observers beyond the first.
 * In a fleet too small to supply k confirmations, the timeout is min.
 */
export function suspicionTimeout(profile: Profile, members: number, confirmations: number): number {
  const min = suspicionMin(profile, members)
  if (members - 2 < MAX_CONFIRMATIONS) return min
  const max = profile.suspicionMaxMult * min
  return Math.max(min, max - ((max - min) * Math.log(confirmations + 1)) / Math.log(MAX_CONFIRMATIONS + 1))
}

/**
 * Timeout for a suspicion from an observer that is not assigned to the subject in this node's view. It is long enough
 * for any reachable subject to refute. Without it, a member that died while its observers changed would stay alive for
 * nodes that joined later.
 */
export const unassignedTimeout = (profile: Profile, members: number): number =>
  2 * profile.suspicionMaxMult * suspicionMin(profile, members)
