// Converts keys to JSON Schema. Cross-key rules and custom string formats are checked only by fleetd and fleetctl.
import { isDeepStrictEqual } from 'node:util'
import { type Key, keysIn, type Shape, type ShapeOf } from '../keys/types.ts'
import {
  BOOLEAN_SCHEMA,
  choiceSchema,
  durationSchema,
  type JsonSchema,
  matching,
  numberSchema,
  textSchema,
} from './scalars.ts'

/**
 * How strictly a section is checked. In `partial` mode, required keys may be missing, since an environment can supply
 * them. In `override` mode, any key may also be set to null to remove it.
 */
export type Mode = 'complete' | 'partial' | 'override'

export const orNull = (schema: JsonSchema): JsonSchema => ({ anyOf: [schema, { type: 'null' }] })

export function requiredOf(keys: readonly Key[]): string[] | undefined {
  const names = keys.filter(({ isRequired }) => isRequired).map(({ name }) => name)
  return names.length > 0 ? names : undefined
}

export class SchemaBuilder {
  /** The shared definitions that the returned schemas refer to with `$ref`. */
  readonly definitions: Record<string, JsonSchema> = {}

  section(keys: readonly Key[], mode: Mode): JsonSchema & { properties: JsonSchema } {
    return {
      type: 'object',
      properties: Object.fromEntries(keys.map(key => [key.name, this.key(key, mode)])),
      required: mode === 'complete' ? requiredOf(keys) : undefined,
      additionalProperties: false,
    }
  }

  private key(key: Key, mode: Mode): JsonSchema {
    const value = this.reference(key.name, key.shape, mode)
    const description = key.default === undefined ? key.description : `${key.description} Default: ${key.default}.`
    // Wrap the $ref, because JSON Schema draft 7 ignores a description that is a sibling of a $ref.
    return { description, ...(key.mayBeEmpty || mode === 'override' ? orNull(value) : { allOf: [value] }) }
  }

  /** Defines each distinct schema once, which keeps the file small. */
  private reference(keyName: string, shape: Shape, mode: Mode): JsonSchema {
    const schema = this.value(keyName, shape, mode)
    const base = keysIn(shape).length > 0 ? keyName : shape.kind
    for (let count = 1; ; count++) {
      const name = count === 1 ? base : `${base}-${count}`
      this.definitions[name] ??= schema
      if (isDeepStrictEqual(this.definitions[name], schema)) return { $ref: `#/definitions/${name}` }
    }
  }

  private value(name: string, shape: Shape, mode: Mode): JsonSchema {
    switch (shape.kind) {
      case 'text':
        return textSchema(shape)
      case 'number':
        return numberSchema(shape)
      case 'boolean':
        return BOOLEAN_SCHEMA
      case 'duration':
        return durationSchema(shape)
      case 'constant':
        return { const: shape.value }
      case 'choice':
        return choiceSchema(shape)
      case 'list':
        return this.list(name, shape)
      case 'map':
        return this.map(name, shape, mode)
      case 'section':
        return this.section(shape.keys, mode)
      case 'either':
        return { anyOf: shape.options.map(option => this.reference(name, option, mode)) }
      case 'variants':
        return this.variants(shape, mode)
    }
  }

  /**
   * Builds a list's schema, which also accepts a single item in place of the list. Items are checked in `complete`
   * mode, because an environment replaces a whole list instead of merging into it.
   */
  private list(name: string, { item, min = 0, max }: ShapeOf<'list'>): JsonSchema {
    const one = this.reference(name, item, 'complete')
    const items = item.kind === 'text' ? orNull(one) : one
    const list = { type: 'array', items, minItems: min || undefined, maxItems: max }
    return min > 1 ? list : { anyOf: [list, one] }
  }

  private map(name: string, { namePattern, value }: ShapeOf<'map'>, mode: Mode): JsonSchema {
    const entry = this.reference(name, value, mode)
    const map = {
      type: 'object',
      propertyNames: namePattern === undefined ? undefined : { pattern: namePattern },
      additionalProperties: value.kind === 'text' || mode === 'override' ? orNull(entry) : entry,
    }
    if (value.kind !== 'text') return { ...map, type: ['object', 'array'], maxItems: 0 }
    const pair = matching('^[^=]+=', 'KEY=VALUE')
    return { anyOf: [map, { type: 'array', items: pair }, pair] }
  }

  /**
   * Builds a tagged union's schema. It uses `if`, not `oneOf`, so that editors report only the chosen variant's errors.
   */
  private variants({ tag, variants }: ShapeOf<'variants'>, mode: Mode): JsonSchema {
    const { description } = keysIn(variants[0]!.shape).find(({ name }) => name === tag)!
    const enumDescriptions = variants.map(variant => variant.description)
    return {
      type: 'object',
      required: [tag],
      properties: { [tag]: { description, enum: variants.map(({ name }) => name), enumDescriptions } },
      allOf: variants.map(({ name, shape }) => ({
        if: { required: [tag], properties: { [tag]: { const: name } } },
        // biome-ignore lint/suspicious/noThenProperty: a keyword of JSON Schema
        then: this.reference(name, shape, mode),
      })),
    }
  }
}
