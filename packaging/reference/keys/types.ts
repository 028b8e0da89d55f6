// The keys of a settings file as plain data, from which its reference page and its JSON Schema are written.

/** What a zod schema does not say about a key. It is kept apart from the schema, so that no daemon loads the text. */
export interface Note {
  readonly text: string
  /** In Markdown, for a default that is applied after parsing or that depends on the machine. */
  readonly default?: string
  /** The values of a text that a function parses. */
  readonly choices?: readonly string[]
  /** A number that may be written as a reference to a variable. */
  readonly isInterpolated?: true
  /** The keys below this one, through any list or map. For a layer, the drivers. */
  readonly keys?: Notes
}

export type Notes = Readonly<Record<string, string | Note>>

export interface Key {
  readonly name: string
  readonly description: string
  readonly shape: Shape
  readonly isRequired: boolean
  /** Whether the key may have nothing after it. */
  readonly mayBeEmpty: boolean
  /** In Markdown. */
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
  | { readonly kind: 'constant'; readonly value: string }
  | { readonly kind: 'choice'; readonly values: readonly string[]; readonly aliases: readonly string[] }
  | ({ readonly kind: 'list'; readonly item: Shape } & Bounds)
  | { readonly kind: 'map'; readonly namePattern: string | undefined; readonly value: Shape }
  | { readonly kind: 'section'; readonly keys: readonly Key[] }
  | { readonly kind: 'either'; readonly options: readonly Shape[] }
  /** Sections that the key `tag` chooses between. Each variant is named after its value of that key. */
  | { readonly kind: 'variants'; readonly tag: string; readonly variants: readonly Key[] }

export type ShapeOf<K extends Shape['kind']> = Extract<Shape, { kind: K }>

/** The keys directly below a value, through any list or map. */
export function keysIn(shape: Shape): readonly Key[] {
  if (shape.kind === 'list') return keysIn(shape.item)
  if (shape.kind === 'map') return keysIn(shape.value)
  if (shape.kind === 'either') return shape.options.flatMap(keysIn)
  if (shape.kind === 'variants') return shape.variants
  return shape.kind === 'section' ? shape.keys : []
}
