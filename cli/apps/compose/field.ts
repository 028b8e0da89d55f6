import { FleetError } from '../../../protocol/errors.ts'
import { parseBoolean } from '../../../protocol/input/text.ts'
import type { Node } from './tree.ts'

/** Something that the user has to know about one key. */
export interface Note {
  /** `dropped`: the key is not in the deploy file. `review`: it is, and needs a look or an edit. */
  readonly code: 'dropped' | 'review'
  /** Such as `services.web.restart`. */
  readonly key: string
  readonly service: string | undefined
  readonly place: string
  readonly text: string
}

/** A key of a Compose file. It remembers which of its own keys were read, so that none can be dropped silently. */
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

  /** Undefined for a key that is missing or has no value. */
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
    for (const name of new Set(fromShell)) if (name !== 'PWD') this.review(`\${${name}} got its value from this shell`)
    return value
  }

  boolean(): boolean {
    const value = parseBoolean(this.text())
    if (value === undefined) throw this.mistake('expected true or false')
    return value
  }

  /** A key for a value that was written elsewhere, such as in an env file. */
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

  /** The keys that nothing has asked for, in every mapping that was looked into. */
  *unread(): Iterable<{ field: Field; path: readonly string[] }> {
    for (const [key, child] of this.#children ?? []) {
      if (this.#read.has(child)) yield* child.unread()
      // Extensions mostly hold anchors, and mean nothing to Compose either.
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
