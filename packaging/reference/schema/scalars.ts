// JSON Schemas for scalar values. Each schema also accepts the alternative forms that protocol/settings/coerce.ts
// converts.
import type { ShapeOf } from '../keys/types.ts'

export type JsonSchema = Readonly<Record<string, unknown>>

/** Builds a pattern that matches any of the words in any case, since JSON Schema has no case-insensitive flag. */
const anyCase = (words: readonly string[]): string =>
  `^\\s*(${words.join('|').replaceAll(/[a-z]/gi, letter => `[${letter.toLowerCase()}${letter.toUpperCase()}]`)})\\s*$`

/** Builds the schema of a string that matches a pattern. Editors show `patternErrorMessage` instead of the pattern. */
export const matching = (pattern: string, expected: string): JsonSchema => ({
  type: 'string',
  pattern,
  patternErrorMessage: `Expected ${expected}.`,
})

const otherSpelling = (words: readonly string[], expected: string): JsonSchema => matching(anyCase(words), expected)

/**
 * Builds a string schema that also accepts unquoted numbers and booleans, such as `8080` and `true`. It uses `if`
 * because a list of types would make editors suggest `true` as a value.
 */
export const textSchema = ({ pattern, max }: ShapeOf<'text'>): JsonSchema => ({
  if: { type: ['number', 'boolean'] },
  else: { type: 'string', pattern, maxLength: max },
})

export function numberSchema({ isInteger, isInterpolated, min, max }: ShapeOf<'number'>): JsonSchema {
  const digits = isInteger ? '^\\d+(\\.0+)?$' : '^\\d+(\\.\\d+)?$'
  return {
    ...matching(isInterpolated ? `${digits}|\\$` : digits, isInteger ? 'a whole number' : 'a number'),
    type: [isInteger ? 'integer' : 'number', 'string'],
    minimum: min,
    maximum: max,
  }
}

export const BOOLEAN_SCHEMA: JsonSchema = {
  ...otherSpelling(['true', 'false', 'yes', 'no', 'on', 'off', '1', '0'], 'true or false'),
  type: ['boolean', 'string', 'integer'],
  minimum: 0,
  maximum: 1,
}

export function durationSchema({ words }: ShapeOf<'duration'>): JsonSchema {
  const patterns = [
    '^\\s*((\\d+(\\.\\d+)?|\\.\\d+)\\s*[smhdwSMHDW][a-zA-Z]*\\s*)+$',
    ...words.map(word => anyCase([word])),
  ]
  const expected = 'a duration with its unit, such as 30s or 1h30m'
  const text = { ...matching(patterns.join('|'), expected), errorMessage: `Expected ${expected}.` }
  return words.includes('0') ? { anyOf: [text, { type: 'integer', minimum: 0, maximum: 0 }] } : text
}

export const choiceSchema = ({ values, aliases }: ShapeOf<'choice'>): JsonSchema => ({
  anyOf: [{ enum: values }, otherSpelling([...values, ...aliases], `one of ${values.join(', ')}`)],
})
