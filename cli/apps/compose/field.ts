import { FleetError } from '../../../protocol/errors.ts'
import { parseBoolean } from '../../../protocol/input/text.ts'
import type { Node } from './tree.ts'

/** A message to the user about how one Compose key was converted. */
export interface Note {
  /** `dropped`: the key was not converted. `review`: it was converted, but the user should check the result. */
  readonly code: 'dropped' | 'review'
  /** The key's dotted path, such as `services.web.restart`. */
  readonly key: string
  readonly service: string | undefined
  readonly place: string
  readonly text: string
}

/** A key of a Compose file. It tracks which child keys were read, so that the unconverted ones can be reported. */
export class Field {
  #children: Map<string, Field> | undefined
  readonly #read = new Set<Field>()

  constructor(
    readonly node: Node,
    private readonly path: readonly string[],
    private readonly notes: Note[],
  ) {}

  get isText(): boolean {
    return typeof this.node.value === 'string'
  }

  get isEmpty(): boolean {
    return this.node.value === null
  }

  /** Returns a child key and marks it as read. Returns undefined if the key is missing or has no value. */
  get(key: string): Field | undefined {
    const child = this.#open('mapping').get(key)
    if (child !== undefined) this.#read.add(child)
    return child?.isEmpty ? undefined : child
  }

  entries(): [string, Field][] {
    return this.#readAll('mapping')
  }

  items(): Field[] {
    return this.#readAll('list').map(([, child]) => child)
  }

  text(): string {
    const { value, unset = [], fromShell = [] } = this.node
    if (typeof value !== 'string') throw this.mistake('expected a single value')
    for (const name of new Set(unset))
      this.review(`\${${name}} is not set, so it is left empty; fill it in, or make it a secret`)
    for (const name of new Set(fromShell))
      if (name !== 'PWD') this.review(`\${${name}} got its value from this shell's environment`)
    return value
  }

  boolean(): boolean {
    const value = parseBoolean(this.text())
    if (value === undefined) throw this.mistake('expected true or false')
    return value
  }

  /** Creates a sibling Field for a value that is defined outside the Compose file, such as in an env file. */
  sibling(key: string, node: Partial<Node>): Field {
    return new Field({ ...this.node, ...node }, [...this.path.slice(0, -1), key], this.notes)
  }

  drop(text: string): undefined {
    this.#note('dropped', text)
  }

  review(text: string): undefined {
    this.#note('review', text)
  }

  mistake(text: string): FleetError {
    return new FleetError('bad-input', [this.node.place, this.path.join('.'), text].filter(Boolean).join(': '))
  }

  /** Yields the keys that the converter never read, from every mapping that it opened. */
  *unread(): Iterable<{ field: Field; path: readonly string[] }> {
    for (const [key, child] of this.#children ?? []) {
      if (this.#read.has(child)) yield* child.unread()
      // Do not report `x-` extension keys. They mostly hold YAML anchors, and Compose ignores them too.
      else if (!key.startsWith('x-') && !child.isEmpty) yield { field: child, path: child.path }
    }
  }

  #readAll(kind: 'mapping' | 'list'): [string, Field][] {
    const children = [...this.#open(kind)]
    for (const [, child] of children) this.#read.add(child)
    return children
  }

  #open(kind: 'mapping' | 'list'): Map<string, Field> {
    const value = this.node.value ?? (kind === 'list' ? [] : new Map<string, Node>())
    if (typeof value === 'string' || Array.isArray(value) !== (kind === 'list'))
      throw this.mistake(`expected a ${kind}`)
    this.#children ??= new Map(
      [...value.entries()]
        .filter(([, node]) => node.tag !== '!reset')
        .map(([key, node]) => [`${key}`, new Field(node, [...this.path, `${key}`], this.notes)]),
    )
    return this.#children
  }

  #note(code: Note['code'], text: string): void {
    const key = this.path.join('.')
    if (this.notes.some(note => note.key === key && note.text === text)) return
    const service = this.path[0] === 'services' ? this.path[1] : undefined
    this.notes.push({ code, key, service, place: this.node.place, text })
  }
}
