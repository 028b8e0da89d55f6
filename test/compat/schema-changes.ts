/** The subset of JSON Schema that describes fields and their allowed values. */
export interface Schema {
  readonly type?: string | readonly string[]
  readonly const?: unknown
  readonly enum?: readonly unknown[]
  readonly properties?: Readonly<Record<string, Schema>>
  readonly required?: readonly string[]
  readonly additionalProperties?: Schema | boolean
  readonly items?: Schema | boolean
  readonly prefixItems?: readonly Schema[]
  readonly anyOf?: readonly Schema[]
  readonly oneOf?: readonly Schema[]
  readonly default?: unknown
}

/** `input` is a request or configuration; `output` is a response. */
export type Direction = 'input' | 'output'

/** Lists the changes in `next` that break clients of `old`. Optional additions are compatible. */
export function breakingChanges(old: Schema, next: Schema | undefined, direction: Direction, path: string): string[] {
  if (next === undefined) return [`${path} is gone`]
  const changedDefault =
    old.default !== undefined && JSON.stringify(old.default) !== JSON.stringify(next.default)
      ? [`${path} has another default`]
      : []
  // Each variant of the old union must match a new variant. If none matches, report the differences from the most
  // similar new variant.
  const changes = alternativesOf(old).flatMap(
    one =>
      alternativesOf(next)
        .map(other => compare(one, other, direction, path))
        .toSorted((a, b) => a.length - b.length)[0]!,
  )
  return [...changedDefault, ...changes]
}

const alternativesOf = (schema: Schema): readonly Schema[] =>
  (schema.anyOf ?? schema.oneOf)?.flatMap(alternativesOf) ?? [schema]

const valuesOf = (schema: Schema): readonly unknown[] | undefined =>
  schema.const === undefined ? schema.enum : [schema.const]

function compare(old: Schema, next: Schema, direction: Direction, path: string): string[] {
  const lostType = next.type && [old.type ?? []].flat().find(type => ![next.type].flat().includes(type))
  if (lostType) return [`${path} is no longer of type ${lostType}`]
  const lostValues = (valuesOf(old) ?? []).filter(value => valuesOf(next)?.includes(value) === false)
  const [promised, kept] = direction === 'output' ? [old.required, next.required] : [next.required, old.required]
  const moved = (promised ?? []).filter(key => kept?.includes(key) !== true)
  const children = childrenOf(next)
  return [
    ...lostValues.map(value => `${path} lost the value ${JSON.stringify(value)}`),
    ...moved.map(key => `${path}.${key} is ${direction === 'output' ? 'no longer always there' : 'now required'}`),
    ...[...childrenOf(old)].flatMap(([step, child]) =>
      breakingChanges(child, children.get(step), direction, path + step),
    ),
  ]
}

function childrenOf({ properties = {}, prefixItems = [], items, additionalProperties }: Schema): Map<string, Schema> {
  const children = new Map(Object.entries(properties).map(([key, child]) => [`.${key}`, child]))
  for (const [at, child] of prefixItems.entries()) children.set(`[${at}]`, child)
  if (typeof items === 'object') children.set('[]', items)
  if (typeof additionalProperties === 'object') children.set('.*', additionalProperties)
  return children
}
