import type { Suspicion } from '../../protocol/index.ts'

/** Why an observer suspects a subject. On the wire this is a suspicion's `evidence` field. */
export type SuspicionCause = Suspicion['evidence']

/** The causes of a suspicion, ordered from the weakest evidence to the strongest. */
const STRENGTH: readonly SuspicionCause[] = ['silence', 'unreachable', 'refused']

/** Ranks a cause by strength. An observer's stronger suspicion replaces its weaker one, never the reverse. */
export const strength = (cause: SuspicionCause): number => STRENGTH.indexOf(cause)

/**
 * The result of a TCP probe. The host's kernel answers the probe even if the daemon is stalled. `open` means that a
 * process is listening, `refused` that nothing is listening, and `none` that the probe timed out.
 */
export type TcpProbeResult = 'open' | 'refused' | 'none'
