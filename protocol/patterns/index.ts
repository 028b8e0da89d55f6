// Compiles and matches the regular expressions of users and peers. Nothing else may, because one can run for years.
export { type Condition, compileFilter, filterInTurns, type PatternFilter, tagConditions, tagOf } from './filter.ts'
export { type Matcher, matcherOf } from './re2.ts'
