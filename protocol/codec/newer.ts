// Forward compatibility: data from a newer fleetd is either preserved or explicitly refused
// (docs/internals/formats.md).
import * as z from 'zod'
import { FleetError } from '../errors.ts'
import type { PublicKey } from '../identity/ids.ts'
import type { ValidationIssue } from './schema.ts'

/** A statement that this version does not understand. Its signatures are valid, but its signers may be unauthorized. */
export interface UnreadStatement {
  readonly signers: readonly PublicKey[]
  readonly body: unknown
}

/** Thrown for well-formed input that needs a newer fleetd. The peer that forwarded the input is not at fault. */
export class NeedsUpgradeError extends FleetError {
  /** What is not understood, such as `the field "quorum"`. */
  readonly unknown: string
  readonly statement: UnreadStatement | undefined

  constructor(subject: string, unknown: string, statement?: UnreadStatement) {
    super(
      'refused',
      `${subject} uses ${unknown}, which this version does not understand; upgrade fleetd and fleetctl`,
      {
        detail: { needsUpgrade: true },
      },
    )
    this.unknown = unknown
    this.statement = statement
  }
}

const NAME = /^[a-z][a-z0-9-]{0,31}$/

/** Whether a value has the form of an enum value or message kind in any fleetd version, and so is safe to print. */
export const isName = (value: unknown): value is string => typeof value === 'string' && NAME.test(value)

/**
 * An enum that also accepts values from newer fleetd versions. The TypeScript type lists only the known values, so
 * never use a parsed value as a lookup key.
 */
export const openEnum = <E extends z.ZodEnum>(known: E) =>
  z.union([known, z.string().regex(NAME)]) as unknown as z.ZodType<z.output<E>, z.output<E>>

/** An enum that reads values from newer fleetd versions as `fallback`. Use it where the code branches on the value. */
export const enumOr = <E extends z.ZodEnum>(known: E, fallback: z.output<E>) =>
  openEnum(known).transform(value => (known.options.includes(value) ? value : fallback))

/** An object schema that preserves fields from newer fleetd versions, although its type omits them. */
export const openObject = <S extends z.ZodRawShape>(shape: S) => z.looseObject(shape) as unknown as z.ZodObject<S>

/** Returns the fields of an `openObject` value that this fleetd version does not know. */
export const unknownFields = (schema: z.ZodObject, value: object | undefined): Record<string, unknown> =>
  Object.fromEntries(Object.entries(value ?? {}).filter(([key]) => !Object.hasOwn(schema.shape, key)))

const marksSchema = z.array(z.string().regex(/^[\w*.-]{1,64}$/)).max(32)

/**
 * Returns the paths of the fields that a statement marks as `critical`, meaning that a reader must understand them.
 * Undefined if that list is malformed.
 */
export function criticalPaths(body: unknown): string[] | undefined {
  const marks = valueAt(body, ['critical']) ?? []
  return Array.isArray(marks) ? marksSchema.safeParse(marks).data : undefined
}

/**
 * Describes the part of a body that only a newer fleetd understands, if any. `issue` is the validation error, if the
 * schema rejected the body.
 */
export function notUnderstood(
  schema: z.ZodType,
  body: unknown,
  critical: readonly string[],
  issue: ValidationIssue | undefined,
): string | undefined {
  const unknown = critical.find(path => schemaAt(schema, path.split('.')) === undefined)
  if (unknown !== undefined) return `the field "${unknown}"`
  if (issue === undefined) return undefined
  const path = issue.path.map(String)
  const value = valueAt(body, path)
  if (isName(value) && schemaAt(schema, path) instanceof z.ZodEnum) return `the value "${value}" for "${path.at(-1)}"`
  const changed = critical.find(marked => marked.split('.').every((step, at) => step === '*' || step === path[at]))
  return changed === undefined ? undefined : `a new form of the field "${changed}"`
}

/** The value at a path in decoded, unvalidated input. */
export const valueAt = (value: unknown, path: readonly string[]): unknown =>
  path.reduce(
    (parent, step) =>
      typeof parent === 'object' && parent !== null && Object.hasOwn(parent, step)
        ? (parent as Record<string, unknown>)[step]
        : undefined,
    value,
  )

/** The unwrapped schema of the field at a path. Undefined if this fleetd version has no such field. */
function schemaAt(schema: z.core.$ZodType, path: readonly string[]): z.core.$ZodType | undefined {
  const { def } = (schema as z.core.$ZodTypes)._zod
  if ('innerType' in def) return schemaAt(def.innerType, path)
  if (def.type === 'pipe') return schemaAt(def.out instanceof z.ZodTransform ? def.in : def.out, path)
  const [step, ...rest] = path
  if (step === undefined) return schema
  if (def.type === 'array') return schemaAt(def.element, rest)
  if (def.type === 'record') return schemaAt(def.valueType, rest)
  return def.type === 'object' && Object.hasOwn(def.shape, step) ? schemaAt(def.shape[step]!, rest) : undefined
}
