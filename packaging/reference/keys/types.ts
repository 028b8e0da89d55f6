// The keys of a settings file as plain data, from which its reference page and its JSON Schema are written.

/**
 * The documentation of a settings key. It is kept apart from the zod schema, so that the daemon does not load the text.
 */
export interface Note {
  readonly text: string
  /** The default value, in Markdown. Set this if the default is applied after parsing or depends on the machine. */
  readonly default?: string
  /**
   * The allowed values of a string. Set this if a custom function parses the string, because the values then cannot be
   * read from the schema.
   */
  readonly choices?: readonly string[]
  /** A short form that is expanded before parsing, and so cannot be read from the schema. */
  readonly shorthand?: Shape
  /** Set for a numeric key whose value may also be a reference to a variable. */
  readonly isInterpolated?: true
  /**
   * The documentation of nested keys, including those inside lists and maps. For a layer, it has one entry per driver.
   */
  readonly keys?: Notes
}

export type Notes = Readonly<Record<string, string | Note>>

export interface Key {
  readonly name: string
  readonly description: string
  readonly shape: Shape
  readonly isRequired: boolean
  /** Whether the key may be written without a value, as in `key:`. */
  readonly mayBeEmpty: boolean
  /** The default value, formatted as Markdown. */
  readonly default: string | undefined
}

export interface Bounds {
  readonly min?: number | undefined
  readonly max?: number | undefined
}

export type Shape =
  | { readonly kind: 'text'; readonly pattern: string | undefined; readonly max: number | undefined }
  | ({ readonly kind: 'number'; readonly isInteger: boolean; readonly isInterpolated: boolean } & Bounds)
  | { readonly kind: 'boolean' }
  | { readonly kind: 'duration'; readonly range: string | undefined; readonly words: readonly string[] }
  | { readonly kind: 'constant'; readonly value: string | true }
  | { readonly kind: 'choice'; readonly values: readonly string[]; readonly aliases: readonly string[] }
  | ({ readonly kind: 'list'; readonly item: Shape } & Bounds)
  | { readonly kind: 'map'; readonly namePattern: string | undefined; readonly value: Shape }
  | { readonly kind: 'section'; readonly keys: readonly Key[] }
  | { readonly kind: 'either'; readonly options: readonly Shape[] }
  /**
   * A tagged union of sections. `tag` is the key that selects the variant, and each variant's name is that key's value.
   */
  | { readonly kind: 'variants'; readonly tag: string; readonly variants: readonly Key[] }

export type ShapeOf<K extends Shape['kind']> = Extract<Shape, { kind: K }>

/** Returns a shape's child keys, looking inside lists and maps. */
export function keysIn(shape: Shape): readonly Key[] {
  if (shape.kind === 'list') return keysIn(shape.item)
  if (shape.kind === 'map') return keysIn(shape.value)
  if (shape.kind === 'either') return shape.options.flatMap(keysIn)
  if (shape.kind === 'variants') return shape.variants
  return shape.kind === 'section' ? shape.keys : []
}
