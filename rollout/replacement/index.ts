// The pure state machine that replaces one layer's image on one node, under a permit. Start with machine.ts.
export { ACT_WITHIN } from './disruption.ts'
export { createReplacement, type Replacement, type ReplacementInit } from './machine.ts'
export { nextOnRoute } from './route.ts'
export { type Move, next, type Wanted } from './target.ts'
export type {
  Conditions,
  Consent,
  Intent,
  Mark,
  ReplacementEffect,
  ReplacementInput,
} from './types.ts'
