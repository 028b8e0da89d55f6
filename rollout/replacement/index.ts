// The pure state machine that replaces one layer's image on one node, under a permit. Start with machine.ts.
export { PERMIT_READ_VALID_MS } from './disruption.ts'
export { createReplacement, type Replacement, type ReplacementInit } from './machine.ts'
export { nextOnUpgradePath } from './route.ts'
export { type Move, nextMove, type ReplacementTarget } from './target.ts'
export type {
  Conditions,
  Consent,
  Intent,
  Mark,
  ReplacementEffect,
  ReplacementInput,
} from './types.ts'
