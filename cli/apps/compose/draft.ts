import { isDeepStrictEqual } from 'node:util'
import { isRecord } from '../../../protocol/settings/coerce.ts'
import type { Field } from './field.ts'

export type Path = readonly PropertyKey[]
type Section = Record<PropertyKey, unknown>

const stepsOf = (path: string | Path): Path => (typeof path === 'string' ? path.split('.') : path)
const idOf = (path: Path): string => path.map(String).join('\0')

/** The content of a service's deploy file while it is put together. It knows which Compose key each value came from. */
export class Draft {
  readonly content: Record<string, unknown> = {}
  readonly #fields = new Map<string, Field>()

  constructor(private readonly service: Field) {}

  get(path: string | Path): unknown {
    return stepsOf(path).reduce<unknown>(
      (at, key) => (typeof at === 'object' && at !== null && Object.hasOwn(at, key) ? (at as Section)[key] : undefined),
      this.content,
    )
  }

  /** Does nothing if `value` is undefined. */
  set(path: string | Path, value: unknown, field: Field = this.service): void {
    const steps = stepsOf(path)
    if (value === undefined) return
    if (steps.includes('__proto__')) throw field.mistake('__proto__ cannot be a name; choose another')
    const [parent, key] = [steps.slice(0, -1), steps.at(-1)!]
    if (!isRecord(this.get(parent)) && !Array.isArray(this.get(parent))) this.set(parent, {}, field)
    Object.assign(this.get(parent) as Section, { [key]: value })
    this.#fields.set(idOf(steps), field)
  }

  /** Appends to a list, unless it has the value. */
  add(path: string | Path, value: unknown, field: Field): void {
    if (!Array.isArray(this.get(path))) this.set(path, [], field)
    const list = this.get(path) as unknown[]
    field.values.spend(list.length, field.node.place)
    if (typeof value === 'object' ? list.some(each => isDeepStrictEqual(each, value)) : list.includes(value)) return
    this.set([...stepsOf(path), list.length], value, field)
  }

  remove(path: string | Path): void {
    const steps = stepsOf(path)
    const parent = this.get(steps.slice(0, -1))
    if (Array.isArray(parent)) parent.splice(Number(steps.at(-1)), 1)
    else if (isRecord(parent)) delete (parent as Section)[steps.at(-1)!]
  }

  /** Returns the Compose key of a setting, or of the nearest section that has one. */
  fieldAt(path: string | Path): Field {
    const steps = stepsOf(path)
    return this.#fields.get(idOf(steps)) ?? (steps.length <= 1 ? this.service : this.fieldAt(steps.slice(0, -1)))
  }

  /** Lists every piece of text, with its path. */
  texts(value: unknown = this.content, path: Path = []): [Path, string][] {
    if (typeof value === 'string') return [[path, value]]
    if (!isRecord(value) && !Array.isArray(value)) return []
    return Object.entries(value).flatMap(([key, item]) =>
      this.texts(item ?? null, [...path, Array.isArray(value) ? Number(key) : key]),
    )
  }
}
