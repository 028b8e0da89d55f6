import { FleetError } from '../../../protocol/errors.ts'
import { parseBoolean } from '../../../protocol/input/text.ts'
import { holdsCredential } from './credentials.ts'
import { NODE_COST, type Node } from './tree.ts'
import type { Values } from './values.ts'

/** A message to the user about one Compose key. */
export interface Note {
  /** `dropped`: the key cannot be honoured. `review`: it is, but with a difference. */
  readonly code: 'dropped' | 'review'
  /** The key's dotted path, such as `services.web.restart`. */
  readonly key: string
  readonly service: string | undefined
  readonly place: string
  readonly text: string
}

/** The notes by their code, key and text, so that each is made once. */
export type Notes = Map<string, Note>

/** Ends the reading of a key that is valid Compose, but cannot be honoured. Its note has been made. */
class Refusal extends FleetError {}

const MAX_VALUE_CHARACTERS = 64 * 1024
const MAX_KEY_CHARACTERS = 200
/** What a note costs, in characters of the project's size. */
const NOTE_COST = 400

/** A key of a Compose file. It tracks which child keys were read, so that no other is dropped silently. */
export class Field {
  #children: Map<string, Field> | undefined
  #isRead = false
  /** True once a note, or `ignore`, covers everything below this key. */
  #isSettled = false

  constructor(
    readonly node: Node,
    readonly path: readonly string[],
    private readonly notes: Notes,
  ) {}

  get values(): Values {
    return this.node.scope.variables.sources.values
  }

  get isText(): boolean {
    return typeof this.node.value === 'string'
  }

  get isList(): boolean {
    return Array.isArray(this.node.value)
  }

  get isEmpty(): boolean {
    return this.node.value === null
  }

  /** Returns a child key and marks it as read. Returns undefined if the key is missing or has no value. */
  get(key: string): Field | undefined {
    const child = this.#open('mapping').get(key)
    if (child !== undefined) child.#isRead = true
    return child?.isEmpty ? undefined : child
  }

  has(key: string): boolean {
    return this.#open('mapping').has(key)
  }

  entries(): [string, Field][] {
    return this.#readAll('mapping')
  }

  items(): Field[] {
    return this.#readAll('list').map(([, child]) => child)
  }

  /** Marks child keys as read, because nothing is lost without them. */
  ignore(...keys: string[]): void {
    for (const child of keys.map(key => this.get(key))) if (child !== undefined) child.#isSettled = true
  }

  /** Runs `read`. If that refuses something, returns undefined, so that the other keys are still read. */
  attempt<T>(read: (field: Field) => T): T | undefined {
    try {
      return read(this)
    } catch (error) {
      return this.#recover(error)
    }
  }

  attemptAsync<T>(read: (field: Field) => Promise<T>): Promise<T | undefined> {
    return read(this).catch((error: unknown) => this.#recover(error))
  }

  /** The value with its markers, for a setting that can refer to secrets. */
  template(): string {
    const { value, unset = [], place } = this.node
    if (typeof value !== 'string') throw this.mistake('expected a single value')
    if (value.length > MAX_VALUE_CHARACTERS)
      throw this.refusal('the value is longer than 64 KiB, which a release cannot hold; mount it as a file')
    this.values.spend(
      this.values.in(value).reduce((sum, each) => sum + (each.value?.length ?? 0), value.length),
      place,
    )
    for (const { name, demand } of unset) {
      if (demand === undefined) this.warn(`\${${name}} is not set, so it is empty`)
      else
        throw this.refusal(
          `${name} needs a value${demand && ` (${demand.slice(0, 200)})`}; set it in .env or the shell`,
        )
    }
    return value
  }

  /** The value itself, for use on this machine. */
  local(): string {
    const template = this.template()
    const unknown = this.values.in(template).find(({ value }) => value === undefined)
    const value = this.values.reveal(template)
    if (value.length > MAX_VALUE_CHARACTERS) throw this.refusal('the value is longer than 64 KiB')
    if (unknown === undefined) return value
    const isStored = this.node.scope.variables.sources.stored.has(unknown.name!)
    throw this.refusal(
      `this key needs the value of ${unknown.name}${isStored ? ', and a stored secret cannot be read back' : ''}; ` +
        `set it in .env or the shell${isStored ? ', or remove the secret with "fleetctl secret rm"' : ''}`,
    )
  }

  /** The value itself, for a setting that is written into the release. `name` is the variable that it sets, if any. */
  text(name = ''): string {
    const value = this.local()
    const isSecret = this.values.in(this.node.value as string).some(({ isCredential }) => isCredential)
    if (isSecret || (name !== '' && holdsCredential(name, value)))
      throw this.refusal(
        'the value looks like a credential, and every member of the fleet could read it; pass it in "environment", or to a build in "build.secrets"',
      )
    return value
  }

  boolean(): boolean {
    const value = parseBoolean(this.local().replace(/^y$/i, 'yes').replace(/^n$/i, 'no'))
    if (value === undefined) throw this.mistake('expected true or false')
    return value
  }

  number(): number {
    const text = this.local().trim()
    if (text === '' || !Number.isFinite(Number(text))) throw this.mistake('expected a number')
    return Number(text)
  }

  /** Makes a key with another value, such as one from an env file. */
  withValue(node: Partial<Node>): Field {
    return new Field({ ...this.node, unset: [], ...node }, this.path, this.notes)
  }

  /** Takes another service's key as a child of this one, so that its notes count for this service. */
  adopt(key: string, node: Node): Field {
    const child = new Field(node, [...this.path, key], this.notes)
    child.#isRead = true
    this.#open('mapping').set(key, child)
    return child
  }

  refuse(text: string): undefined {
    this.#note('dropped', text)
  }

  /** Like `refuse`, but returns an error that ends the nearest `attempt`. */
  refusal(text: string): FleetError {
    this.refuse(text)
    return new Refusal('bad-input', this.#described(text))
  }

  warn(text: string): undefined {
    this.#note('review', text)
  }

  /** An error for what Compose rejects too. If an unset variable may be the cause, it only refuses this key. */
  mistake(text: string): FleetError {
    const [unset] = this.node.unset ?? []
    if (unset !== undefined) return this.refusal(`${text}; set ${unset.name} in .env or the shell`)
    return new FleetError('bad-input', this.#described(text))
  }

  /** Yields the keys that no reader asked for, from every mapping that one opened. */
  *unread(): Iterable<Field> {
    for (const [key, child] of this.#isSettled ? [] : (this.#children ?? [])) {
      if (child.#isRead) yield* child.unread()
      // `x-` keys mostly hold YAML anchors, and Compose ignores them too.
      else if (!key.startsWith('x-') && !child.isEmpty) yield child
    }
  }

  get #key(): string {
    return this.path.join('.').slice(0, MAX_KEY_CHARACTERS)
  }

  #described(text: string): string {
    return [this.node.place, this.#key, text].filter(Boolean).join(': ')
  }

  #recover(error: unknown): undefined {
    if (!(error instanceof Refusal)) throw error
    this.#isSettled = true
  }

  #readAll(kind: 'mapping' | 'list'): [string, Field][] {
    const children = [...this.#open(kind)]
    for (const [, child] of children) child.#isRead = true
    return children
  }

  #open(kind: 'mapping' | 'list'): Map<string, Field> {
    const value = this.node.value ?? (kind === 'list' ? [] : new Map<string, Node>())
    if (typeof value === 'string' || Array.isArray(value) !== (kind === 'list'))
      throw this.mistake(`expected a ${kind}`)
    if (this.#children !== undefined) return this.#children
    this.#children = new Map()
    for (const [key, node] of value.entries()) {
      this.values.spend(2 * NODE_COST + `${key}`.length, node.place)
      if (node.tag !== '!reset') this.#children.set(`${key}`, new Field(node, [...this.path, `${key}`], this.notes))
    }
    return this.#children
  }

  #note(code: Note['code'], text: string): void {
    const [key, place] = [this.#key, this.node.place]
    const service = this.path[0] === 'services' ? this.path[1] : undefined
    if (this.notes.has(`${code} ${key} ${text}`)) return
    this.values.spend(NOTE_COST, place)
    this.notes.set(`${code} ${key} ${text}`, { code, key, service, place, text })
  }
}
