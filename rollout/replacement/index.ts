// The pure state machine that replaces one layer's image on one node, under a permit. Start with machine.ts.
export { type Desired, desiredImage, isLeftOut, type StayCause } from './desired.ts'
export { PERMIT_READ_VALID_MS } from './drain-and-flip.ts'
export { createReplacement, type Replacement, type ReplacementInit } from './machine.ts'
export { systemHealth } from './system.ts'
export { type Move, nextMove, type ReplacementTarget } from './target.ts'
export type {
  Attempts,
  Conditions,
  Consent,
  Exit,
  HostCondition,
  Intent,
  Mark,
  ReplacementEffect,
  ReplacementInput,
  SwitchReport,
  SystemInit,
} from './types.ts'
export { nextOnUpgradePath } from './upgrade-path.ts'
