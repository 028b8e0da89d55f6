import * as z from 'zod'
import { parseBoolean } from '../input/text.ts'

/** A YAML number, boolean or null, with its source text. The schema decides whether the value or the text is used. */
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
 * Converts hand-written values to the types that `schema` expects. `1.10` stays "1.10" in a text field, `"80"` becomes
 * a number, `yes` becomes true, `INFO` becomes `info`, a single item becomes a list, and a list of KEY=VALUE becomes a
 * map. Anything else is left for the schema to reject.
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
  return choicesOf(expected).find(each => each === text.trim().toLowerCase()) ?? value
}

function choicesOf(schema: unknown): readonly unknown[] {
  if (schema instanceof z.ZodEnum) return schema.options
  return schema instanceof z.ZodLiteral ? [...schema.values] : []
}

function coerceObject(shape: Readonly<Record<string, unknown>>, given: Record<string, unknown>): unknown {
  const entries = Object.entries(given).flatMap(([key, value]) => {
    const schema = Object.hasOwn(shape, key) ? shape[key] : undefined
    if (!isEmpty(value)) return [[key, coerce(schema, value)]]
    // If a section is empty, e.g. because all its entries are commented out, use its default. Leave other empty values
    // as null for the schema to accept or reject. They are not dropped, because dropping a section that has no default
    // could lift a restriction, and an empty scalar is probably a mistake.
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
    const accepts = (field: z.ZodType): boolean => field.safeParse(coerceScalar(field, named)).success
    return at.options.find(each => each instanceof z.ZodObject && accepts(each.shape[discriminator]))
  }
  if (!(at instanceof z.ZodUnion)) return at
  const isNumber = value instanceof Literal && typeof value.value === 'number'
  const scalars = isNumber ? [z.ZodNumber, z.ZodString] : [z.ZodString, z.ZodNumber]
  const kinds = Array.isArray(value) ? [z.ZodArray] : isRecord(value) ? [z.ZodObject] : scalars
  return kinds.flatMap(kind => at.options.map(unwrapped).filter(option => option instanceof kind))[0]
}

function unwrapped(schema: unknown): unknown {
  if (schema instanceof z.ZodPipe) return unwrapped(schema.in instanceof z.ZodTransform ? schema.out : schema.in)
  return schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault || schema instanceof z.ZodOptional
    ? unwrapped(schema.unwrap())
    : schema
}
