// The pure state machine that replaces one layer's image on one node, under a permit. Start with transitions.ts.
export { type Desired, desiredImage, isLeftOut, type StayCause } from './desired.ts'
export { createReplacement, type Replacement, type ReplacementInit } from './machine.ts'
export { PERMIT_READ_VALID_MS } from './permit.ts'
export { AGENT, APP, IN_PLACE } from './strategies/in-place.ts'
export { type OverlapPhase, START_FIRST, servingInstance } from './strategies/start-first.ts'
export type { ReplacementStrategy } from './strategies/strategy.ts'
export { SURGE } from './strategies/surge.ts'
export { systemHealth, systemStrategy } from './strategies/system.ts'
export { type Move, nextMove, type ReplacementTarget } from './target.ts'
export type {
  Attempts,
  Conditions,
  Consent,
  Exit,
  HostCondition,
  Intent,
  Reinstall,
  ReplacementEffect,
  ReplacementInput,
  SwitchReport,
  SystemInit,
} from './types.ts'
export { nextOnUpgradePath } from './upgrade-path.ts'
