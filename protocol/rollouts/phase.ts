/**
 * The phases of a generation. `idle`: the group has never had a plan. `soaking`: the current stage's nodes are updated
 * and must stay healthy for a while. The last three phases in the list are final, and allow a new plan to start.
 */
export const PHASES = [
  'idle',
  'canary',
  'rolling',
  'soaking',
  'paused',
  'reversing',
  'done',
  'rolled-back',
  'aborted',
] as const
export type RolloutPhase = (typeof PHASES)[number]
