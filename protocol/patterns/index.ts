// Compiles and matches regular expressions from users and peers. All other code must go through this module, because an
// untrusted pattern can run for years.
export { type Condition, compileFilter, filterInTurns, type PatternFilter, tagConditions, tagOf } from './filter.ts'
export { type Matcher, matcherOf } from './re2.ts'
