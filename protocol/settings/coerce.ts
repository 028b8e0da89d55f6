import * as z from 'zod'
import { parseBoolean } from '../input/text.ts'

/** A YAML number, boolean or null, with the text that was typed. Only the schema knows which of the two is meant. */
export class Literal {
  readonly value: unknown
  readonly source: string

  constructor(value: unknown, source: string) {
    this.value = value
    this.source = source
  }
}

export const isRecord = (value: unknown): value is Record<string, unknown> =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype

const isEmpty = (value: unknown): boolean => (value instanceof Literal ? value.value : value) === null

/**
 * Converts what a person wrote to the types that `schema` expects: `1.10` stays that text where text is meant, `"80"`
 * is a number, `yes` is true, `INFO` is `info`, one item is a list, and a list of KEY=VALUE is a map. Anything else is
 * left for the schema to refuse.
 */
export function coerce(schema: unknown, given: unknown): unknown {
  const expected = variantOf(schema, given)
  if (expected instanceof z.ZodArray && !isEmpty(given) && given !== undefined)
    return [given].flat().map(item => coerce(expected.element, item))
  if (expected instanceof z.ZodRecord) return coerceRecord(expected, given)
  if (isRecord(given)) return coerceObject(expected instanceof z.ZodObject ? expected.shape : {}, given)
  // A section such as preDeploy may be written as its command alone.
  if (Array.isArray(given) && expected instanceof z.ZodObject) return coerce(expected.shape.command, given)
  return Array.isArray(given) ? given.map(item => coerce(undefined, item)) : coerceScalar(expected, given)
}

function coerceScalar(expected: unknown, given: unknown): unknown {
  const value = given instanceof Literal ? given.value : given
  const text = given instanceof Literal ? given.source : typeof given === 'string' ? given : undefined
  if (text === undefined) return value
  if (expected instanceof z.ZodString) return text
  if (expected instanceof z.ZodBoolean) return parseBoolean(text) ?? value
  if (expected instanceof z.ZodNumber)
    return /^\d{1,15}(\.\d{1,6})?$/.test(text) && value === text ? Number(text) : value
  if (expected instanceof z.ZodEnum) return expected.options.find(each => each === text.trim().toLowerCase()) ?? value
  return value
}

function coerceObject(shape: Readonly<Record<string, unknown>>, given: Record<string, unknown>): unknown {
  const entries = Object.entries(given).flatMap(([key, value]) => {
    const schema = Object.hasOwn(shape, key) ? shape[key] : undefined
    if (!isEmpty(value)) return [[key, coerce(schema, value)]]
    // A section whose entries are all commented out gets its default. One without a default, such as a selector, may
    // be a restriction that must not vanish. An empty scalar is more likely a mistake.
    const isSection = [z.ZodObject, z.ZodRecord, z.ZodArray].some(kind => unwrapped(schema) instanceof kind)
    const hasDefault = schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault
    return isSection && hasDefault ? [] : [[key, null]]
  })
  return Object.fromEntries(entries)
}

function coerceRecord(expected: z.ZodRecord, given: unknown): unknown {
  const items = [given].flat()
  const isPairs = items.every((item): item is string => typeof item === 'string' && item.indexOf('=') > 0)
  if (!isPairs && !isRecord(given)) return coerce(undefined, given)
  const entries = isPairs
    ? items.map(item => [item.slice(0, item.indexOf('=')), item.slice(item.indexOf('=') + 1)])
    : Object.entries(given as object)
  return Object.fromEntries(entries.map(([key, value]) => [key, coerce(expected.valueType, value)]))
}

/** Unwraps a schema and, for a union, picks the variant that `value` selects. */
export function variantOf(schema: unknown, value: unknown): unknown {
  const at = unwrapped(schema)
  if (at instanceof z.ZodDiscriminatedUnion) {
    const { discriminator } = at.def
    const named = isRecord(value) ? value[discriminator] : undefined
    return at.options.find(each => each instanceof z.ZodObject && each.shape[discriminator].safeParse(named).success)
  }
  if (!(at instanceof z.ZodUnion)) return at
  const isNumber = value instanceof Literal && typeof value.value === 'number'
  const scalars = isNumber ? [z.ZodNumber, z.ZodString] : [z.ZodString]
  const kinds = Array.isArray(value) ? [z.ZodArray] : isRecord(value) ? [z.ZodObject] : scalars
  return kinds.flatMap(kind => at.options.map(unwrapped).filter(option => option instanceof kind))[0]
}

function unwrapped(schema: unknown): unknown {
  if (schema instanceof z.ZodPipe) return unwrapped(schema.in instanceof z.ZodTransform ? schema.out : schema.in)
  return schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault || schema instanceof z.ZodOptional
    ? unwrapped(schema.unwrap())
    : schema
}
