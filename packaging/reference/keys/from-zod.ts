// Reads the keys of a settings file, with their types, limits and defaults, from the zod schema that parses it.
import * as z from 'zod'
import { LOG_LEVEL_ALIASES } from '../../../daemon/config/schema.ts'
import { settings } from '../../../protocol/index.ts'
import { formatDuration } from '../../../protocol/input/duration.ts'
import { code } from '../markdown.ts'
import type { Bounds, Key, Note, Notes, Shape } from './types.ts'

/** Combines each key's schema with its description. Throws if either one is missing. */
export function describeKeys(schemas: Readonly<Record<string, unknown>>, notes: Notes = {}, prefix = ''): Key[] {
  const stale = Object.keys(notes).find(name => !Object.hasOwn(schemas, name))
  if (stale !== undefined)
    throw new Error(`${prefix}${stale} is not a key; remove its description from packaging/reference/keys`)
  return Object.entries(schemas).map(([name, schema]) => {
    const given = notes[name]
    const note = typeof given === 'string' ? { text: given } : given
    if (!note?.text) throw new Error(`${prefix}${name} has no description; add one in packaging/reference/keys`)
    return keyOf(name, schema as z.ZodType, note, prefix + name)
  })
}

function keyOf(name: string, schema: z.ZodType, note: Note, path: string): Key {
  const shape = shapeOf(schema, note, path)
  const value = defaultOf(schema)
  return {
    name,
    description: note.text,
    shape: note.shorthand === undefined ? shape : { kind: 'either', options: [note.shorthand, shape] },
    isRequired: !schema.safeParse(undefined).success,
    mayBeEmpty: value !== undefined && ['section', 'map', 'list'].includes(shape.kind),
    default: note.default ?? formatDefault(value, shape),
  }
}

function defaultOf(schema: unknown): unknown {
  if (schema instanceof z.ZodPipe) return defaultOf(schema.in)
  return schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault ? schema.def.defaultValue : undefined
}

function formatDefault(value: unknown, { kind }: Shape): string | undefined {
  if (Array.isArray(value) && value.length > 0) return value.map(code).join(', ')
  if (value === undefined || typeof value === 'object') return undefined
  return code(kind === 'duration' ? formatDuration(Number(value)) : String(value))
}

function shapeOf(schema: unknown, note: Note, path: string): Shape {
  const inner = (part: unknown): Shape => shapeOf(part, note, path)
  if (schema instanceof z.ZodOptional || schema instanceof z.ZodDefault || schema instanceof z.ZodPrefault)
    return inner(schema.unwrap())
  if (schema instanceof z.ZodPipe) return pipeShape(schema, inner)
  if (schema instanceof z.ZodObject) return { kind: 'section', keys: describeKeys(schema.shape, note.keys, `${path}.`) }
  if (schema instanceof z.ZodArray) return { kind: 'list', item: inner(schema.element), ...boundsOf(schema) }
  if (schema instanceof z.ZodRecord)
    return { kind: 'map', namePattern: jsonOf(schema.keyType).pattern, value: inner(schema.valueType) }
  if (schema instanceof z.ZodDiscriminatedUnion) return variantsShape(schema, note, path)
  if (schema instanceof z.ZodUnion) return { kind: 'either', options: schema.options.map(inner) }
  return scalarShape(schema, note, path)
}

function scalarShape(schema: unknown, { choices, isInterpolated }: Note, path: string): Shape {
  if (choices !== undefined) return { kind: 'choice', values: choices, aliases: [] }
  if (schema instanceof z.ZodEnum) return choiceShape(schema, schema)
  if (schema instanceof z.ZodLiteral) return { kind: 'constant', value: String(schema.value) }
  if (schema instanceof z.ZodBoolean) return { kind: 'boolean' }
  if (schema instanceof z.ZodString) return { kind: 'text', pattern: jsonOf(schema).pattern, max: boundsOf(schema).max }
  if (schema instanceof z.ZodStringFormat) return { kind: 'text', pattern: undefined, max: undefined }
  if (!(schema instanceof z.ZodNumber))
    throw new Error(`${path} has a new kind of schema; add it to packaging/reference/keys/from-zod.ts`)
  const isInteger = jsonOf(schema).type === 'integer'
  return { kind: 'number', isInteger, isInterpolated: isInterpolated === true, ...boundsOf(schema) }
}

/** Infers the shape of a zod pipe. Its transform function cannot be inspected, so sample values are parsed instead. */
function pipeShape(schema: z.ZodPipe, inner: (part: unknown) => Shape): Shape {
  if (schema.in === settings.timeText) {
    const range = /from (\w+ to \w+)/.exec(schema.safeParse('').error!.message)?.[1]
    return { kind: 'duration', range, words: accepted(schema, ['0', 'never']) }
  }
  if (schema.out instanceof z.ZodEnum) return choiceShape(schema, schema.out)
  if (!(schema.in instanceof z.ZodTransform)) return inner(schema.in)
  const takesCommand = schema.safeParse(['true']).success
  return takesCommand ? { kind: 'either', options: [inner(settings.command), inner(schema.out)] } : inner(schema.out)
}

function choiceShape(schema: z.ZodType, { options }: z.ZodEnum): Shape {
  const values = options.map(String)
  const others = [...values.map(value => value.replace(/^SIG/, '')), ...LOG_LEVEL_ALIASES.keys()].map(String)
  return { kind: 'choice', values, aliases: accepted(schema, others).filter(alias => !values.includes(alias)) }
}

function variantsShape({ def, options }: z.ZodDiscriminatedUnion, note: Note, path: string): Shape {
  const tag = def.discriminator
  const byName = Object.fromEntries(options.map(option => [(option as z.ZodObject).shape[tag].value, option]))
  return { kind: 'variants', tag, variants: describeKeys(byName, note.keys, `${path}.`) }
}

const accepted = (schema: z.ZodType, texts: readonly string[]): string[] =>
  texts.filter(text => schema.safeParse(text).success)

const jsonOf = (schema: z.core.$ZodType): z.core.JSONSchema.JSONSchema =>
  z.toJSONSchema(schema, { io: 'input', unrepresentable: 'any' })

function boundsOf(schema: z.ZodType): Bounds {
  const { minimum, minItems, maximum, maxItems, maxLength } = jsonOf(schema)
  const max = maximum ?? maxItems ?? maxLength
  return { min: minimum ?? minItems, max: max === Number.MAX_SAFE_INTEGER ? undefined : max }
}
