// Finds the files of a Compose project, and merges them into one tree.
import { stat } from 'node:fs/promises'
import { delimiter, dirname, isAbsolute, join } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { decodeText } from '../../../protocol/input/text.ts'
import { readUpTo } from '../../input/read-input.ts'
import { Credentials } from './credentials.ts'
import { Field, type Note } from './field.ts'
import { childOf, mapChildren, merge, type Node, normalizeService, parseTree } from './tree.ts'
import { Variables } from './variables.ts'

const MAX_FILE_BYTES = 1024 * 1024
const MAX_EXTENDS = 16

/** The default Compose file names, in Compose's order of preference. */
const FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
const OVERRIDES = ['compose', 'docker-compose'].flatMap(name => [`${name}.override.yml`, `${name}.override.yaml`])

export interface Project {
  /** The directory where the deploy files are written. */
  readonly directory: string
  readonly root: Field
  readonly notes: Note[]
  readonly variables: Variables
  readonly credentials: Credentials
}

/** Resolves `path` against `directory`. Unlike `resolve`, it keeps relative paths relative, for shorter messages. */
export const pathFrom = (directory: string, path: string): string => (isAbsolute(path) ? path : join(directory, path))

/** Reads a file of at most 1 MiB. Returns undefined if it does not exist. */
export async function readIfThere(file: string): Promise<Buffer | undefined> {
  if (file.includes('\0') || !(await stat(file).catch(() => undefined))?.isFile()) return undefined
  const bytes = await readUpTo(file, MAX_FILE_BYTES).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError('bad-input', `cannot read ${file}: ${error.code}`)
  })
  if (bytes === undefined) throw new FleetError('bad-input', `cannot read ${file}: it is larger than 1 MiB`)
  return bytes
}

async function variablesOf(directory: string, shell: NodeJS.ProcessEnv, credentials: Credentials): Promise<Variables> {
  const file = join(directory, '.env')
  const variables = new Variables(shell, credentials)
  return variables.with(variables.parse(file, decodeText((await readIfThere(file)) ?? Buffer.alloc(0))))
}

/** Returns the files that `docker compose` would read in `directory`. `names` lists the directory's entries. */
export async function findComposeFiles(
  directory: string,
  names: readonly string[],
  shell: NodeJS.ProcessEnv,
): Promise<string[]> {
  const main = FILES.find(name => names.includes(name))
  // Ignore errors in .env if there is no Compose file, because .env may then use another program's syntax.
  const variables = await variablesOf(directory, shell, new Credentials()).catch((error: unknown) => {
    if (main !== undefined) throw error
  })
  const listed = variables?.get('COMPOSE_FILE')?.value
  const separator = variables?.get('COMPOSE_PATH_SEPARATOR')?.value || delimiter
  if (listed) return listed.split(separator).map(file => pathFrom(directory, file))
  const found = main === undefined ? [] : [main, ...OVERRIDES.filter(name => names.includes(name)).slice(0, 1)]
  return found.map(name => join(directory, name))
}

export async function loadProject(files: readonly string[], shell: NodeJS.ProcessEnv): Promise<Project> {
  const directory = dirname(files[0]!)
  const credentials = new Credentials()
  const variables = await variablesOf(directory, shell, credentials)
  const loader = new Loader(variables)
  let tree: Node | undefined
  for (const file of files) tree = merge(tree, await loader.load(file, directory))
  const notes: Note[] = []
  return { directory, root: new Field(tree!, [], notes), notes, variables, credentials }
}

class Loader {
  readonly #extended = new Map<string, Node>()

  constructor(private readonly variables: Variables) {}

  /** Loads one Compose file, and merges each service with the service that it `extends`. */
  async load(file: string, directory: string): Promise<Node> {
    const tree = await this.#parse(file, directory)
    const services = childOf(tree, 'services')
    if (!(services?.value instanceof Map)) return tree
    const resolved = new Map<string, Node>()
    for (const [name, service] of services.value) resolved.set(name, await this.#resolve(tree, service, 0))
    return mapChildren(tree, (node, key) => (key === 'services' ? { ...node, value: resolved } : node))
  }

  async #parse(file: string, directory: string, namedAt?: string): Promise<Node> {
    const bytes = await readIfThere(file)
    if (bytes === undefined)
      throw new FleetError(
        'bad-input',
        `${namedAt === undefined ? '' : `${namedAt}: extends: `}there is no file ${file}`,
      )
    const tree = parseTree(file, bytes, this.variables, directory)
    return mapChildren(tree, (node, key) => (key === 'services' ? mapChildren(node, normalizeService) : node))
  }

  async #resolve(tree: Node, service: Node, depth: number): Promise<Node> {
    const node = childOf(service, 'extends')
    if (node === undefined || !(service.value instanceof Map)) return service
    const link = new Field(node, ['extends'], [])
    if (depth > MAX_EXTENDS) throw link.mistake('the services extend each other in a cycle')
    const [name, file] = [link.get('service')?.text(), link.get('file')?.text()]
    if (name === undefined) throw link.mistake('expected the name of a service')
    const other = file === undefined ? tree : await this.#extendedFile(pathFrom(node.directory, file), node.place)
    const base = childOf(childOf(other, 'services'), name)
    if (base === undefined) throw link.mistake(`there is no service ${name} in ${file ?? 'this file'}`)
    const own = { ...service, value: new Map([...service.value].filter(([key]) => key !== 'extends')) }
    return { ...merge(await this.#resolve(other, base, depth + 1), own), place: service.place }
  }

  async #extendedFile(file: string, namedAt: string): Promise<Node> {
    if (!this.#extended.has(file)) this.#extended.set(file, await this.#parse(file, dirname(file), namedAt))
    return this.#extended.get(file)!
  }
}
