// Loads Compose files, with the files that they include and the services that they extend.
import { dirname, join, resolve } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { parseYamlDocument } from '../../../protocol/input/yaml.ts'
import { Field } from './field.ts'
import { merge, normalizeService } from './merge.ts'
import { pathFrom, prefixOfFile, readIfThere, readText } from './read-file.ts'
import { childOf, mapChildren, type Node, type Parsed, type Scope, treeOf } from './tree.ts'
import type { Variable } from './variables.ts'

const MAX_SERVICES = 256
const MAX_DEPTH = 32
const MAX_LOADS = 512
/** The parser's time depends on the size of all files together. */
const MAX_TOTAL_BYTES = 2 * 1024 * 1024
/** What a project takes from one that it includes. */
const RESOURCES = ['services', 'volumes', 'networks', 'secrets', 'configs', 'models']

const fieldOf = (node: Node, key: string): Field => new Field(node, [key], new Map())
const filtered = (node: Node, keep: (key: string) => boolean): Node =>
  node.value instanceof Map ? { ...node, value: new Map([...node.value].filter(([key]) => keep(key))) } : node

export class Loader {
  readonly #parsed = new Map<string, Parsed>()
  readonly #envFiles = new Set<string>()
  readonly #extended = new WeakMap<Scope['variables'], Map<string, Node>>()
  #bytes = 0
  #loads = 0

  constructor(private readonly directory: string) {}

  get files(): string[] {
    return [...this.#parsed.keys(), ...this.#envFiles]
  }

  /** Merges only the `name` and `x-fleet` of the files. */
  async peek(files: readonly string[], scope: Scope): Promise<Node> {
    let tree: Node | undefined
    for (const file of files) {
      const whole = treeOf(file, await this.#parse(file), scope)
      const top = filtered(whole, key => key === 'name' || key === 'x-fleet')
      tree = merge(tree, top)
    }
    return tree!
  }

  /** `within` lists the files that include these. */
  async load(files: readonly string[], scope: Scope, within: readonly string[] = [], from?: Field): Promise<Node> {
    let tree: Node | undefined
    for (const file of files) {
      if (within.includes(resolve(file))) throw from!.mistake('the files include each other in a cycle')
      if (within.length > MAX_DEPTH) throw from!.mistake(`includes are nested more than ${MAX_DEPTH} levels deep`)
      const own = await this.#withIncludes(await this.#tree(file, scope, from), [...within, resolve(file)])
      tree = merge(tree, await this.#withExtends(own))
    }
    return tree!
  }

  async #parse(file: string, from?: Field): Promise<Parsed> {
    const known = this.#parsed.get(resolve(file))
    if (known !== undefined) return known
    const mistake = (text: string): FleetError => from?.mistake(text) ?? new FleetError('bad-input', text)
    const bytes = await readIfThere(file)
    if (bytes === undefined) throw mistake(`there is no file ${file}`)
    this.#bytes += bytes.byteLength
    if (this.#bytes > MAX_TOTAL_BYTES) throw mistake(`with ${file}, the project's Compose files are larger than 2 MiB`)
    const parsed = parseYamlDocument(file, bytes)
    this.#parsed.set(resolve(file), parsed)
    return parsed
  }

  async #tree(file: string, scope: Scope, from?: Field): Promise<Node> {
    if (++this.#loads > MAX_LOADS && from !== undefined)
      throw from.mistake(`the project includes or extends more than ${MAX_LOADS} files`)
    const tree = treeOf(file, await this.#parse(file, from), scope)
    assertFewServices(childOf(tree, 'services'))
    return mapChildren(tree, (node, key) => (key === 'services' ? mapChildren(node, normalizeService) : node))
  }

  async #withIncludes(tree: Node, within: readonly string[]): Promise<Node> {
    const list = childOf(tree, 'include')
    let included: Node | undefined
    for (const item of list === undefined ? [] : fieldOf(list, 'include').items()) {
      const pathsOf = (field: Field | undefined): string[] =>
        (field?.isText ? [field] : (field?.items() ?? [])).map(each => localPath(each, tree.scope.directory))
      const files = pathsOf(item.isText ? item : item.get('path'))
      if (files.length === 0) throw item.mistake('expected a path')
      const [directory = dirname(files[0]!)] = item.isText ? [] : pathsOf(item.get('project_directory'))
      const envFiles = item.isText ? [] : pathsOf(item.get('env_file'))
      for (const unknown of item.unread()) throw unknown.mistake('expected path, project_directory or env_file')
      const scope = await this.#scopeOf(item, directory, envFiles)
      const project = await this.load(files, scope, within, item)
      const resources = filtered(project, key => RESOURCES.includes(key))
      included = merge(included, resources)
    }
    const own = filtered(tree, key => key !== 'include')
    return included === undefined ? own : { ...merge(included, own), place: own.place, scope: own.scope }
  }

  async #scopeOf(item: Field, directory: string, envFiles: readonly string[]): Promise<Scope> {
    const { variables } = item.node.scope
    const found = new Map<string, Variable>()
    for (const path of envFiles.length > 0 ? envFiles : [join(directory, '.env')]) {
      const text = await readText(path)
      if (text === undefined && envFiles.length > 0 && path !== '/dev/null')
        throw item.mistake(`there is no file ${path}`)
      variables.read({ path, text: text ?? '', origin: 'env_file', prefix: prefixOfFile(this.directory, path) }, found)
      this.#envFiles.add(resolve(path))
    }
    return { directory, variables: found.size === 0 ? variables : variables.with(found) }
  }

  async #withExtends(tree: Node): Promise<Node> {
    const services = childOf(tree, 'services')
    if (!(services?.value instanceof Map)) return tree
    assertFewServices(services)
    const resolved = new Map<string, Node>()
    for (const [name, service] of services.value) resolved.set(name, await this.#resolve(tree, service, []))
    return mapChildren(tree, (node, key) => (key === 'services' ? { ...node, value: resolved } : node))
  }

  async #resolve(tree: Node, service: Node, within: readonly Node[]): Promise<Node> {
    const node = childOf(service, 'extends')
    if (node === undefined || node.value === null || node.tag === '!reset') return service
    const link = fieldOf(node, 'extends')
    if (within.includes(service)) throw link.mistake('the services extend each other in a cycle')
    if (within.length > MAX_DEPTH) throw link.mistake(`services are extended more than ${MAX_DEPTH} levels deep`)
    const [name, file] = [link.get('service')?.local(), link.get('file')]
    if (name === undefined) throw link.mistake('expected the name of a service')
    const other = file === undefined ? tree : await this.#extendedFile(localPath(file, node.scope.directory), link)
    const base = childOf(childOf(other, 'services'), name)
    if (base === undefined) throw link.mistake(`there is no service ${name} in ${file?.local() ?? 'this file'}`)
    const own = filtered(service, key => key !== 'extends')
    const merged = merge(await this.#resolve(other, base, [...within, service]), own, ['services', name])
    return { ...merged, place: service.place }
  }

  async #extendedFile(file: string, link: Field): Promise<Node> {
    const { variables } = link.node.scope
    const trees = this.#extended.get(variables) ?? new Map<string, Node>()
    this.#extended.set(variables, trees)
    if (!trees.has(file)) trees.set(file, await this.#tree(file, { directory: dirname(file), variables }, link))
    return trees.get(file)!
  }
}

function localPath(field: Field, directory: string): string {
  if (/^(\w+:\/\/|git@)/.test(field.local()))
    throw field.mistake('a remote Compose file is not fetched; download it, and give its path')
  return pathFrom(directory, field.local())
}

export function assertFewServices(services: Node | undefined): void {
  if (services?.value instanceof Map && services.value.size > MAX_SERVICES) {
    const { place } = [...services.value.values()][MAX_SERVICES]!
    throw new FleetError('bad-input', `${place}: the project has more than ${MAX_SERVICES} services`)
  }
}
