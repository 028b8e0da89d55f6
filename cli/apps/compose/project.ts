// Finds the files of a Compose project, and merges them into one tree.
import { basename, delimiter, dirname, join, resolve } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { parseBoolean } from '../../../protocol/input/text.ts'
import { Field, type Notes } from './field.ts'
import { Loader } from './loader.ts'
import { projectNameOf, stackOf } from './names.ts'
import { pathFrom, readText } from './read-file.ts'
import { Values } from './values.ts'
import { type Sources, type Variable, Variables } from './variables.ts'

/** The default Compose file names, in Compose's order of preference. */
const FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml']
const OVERRIDES = ['compose', 'docker-compose'].flatMap(name => [`${name}.override.yml`, `${name}.override.yaml`])

export interface ProjectOptions {
  readonly shell: NodeJS.ProcessEnv
  readonly projectName?: string | undefined
  readonly profiles?: readonly string[] | undefined
  /** The files to read in place of .env. */
  readonly envFiles?: readonly string[] | undefined
  /** Lists the stack's secrets. A variable that is not set here refers to the secret of its name. */
  readonly storedSecrets?: ((stack: string, group: string | undefined) => Promise<string[]>) | undefined
  readonly defersCredentials?: boolean
}

export interface Project {
  /** The project's name under Compose. */
  readonly name: string
  readonly stack: string
  readonly group: string | undefined
  readonly directory: string
  readonly root: Field
  readonly notes: Notes
  readonly variables: Variables
  readonly profiles: readonly string[]
  /** The absolute paths of the env files that define the project's own variables. */
  readonly envFiles: readonly string[]
  /** The absolute paths of all Compose files and env files that were read. */
  readonly files: readonly string[]
}

const sourcesOf = (shell: NodeJS.ProcessEnv): Sources => ({
  values: new Values(),
  shell,
  stored: new Set(),
  defersCredentials: false,
})

async function readDotenv(sources: Sources, paths: readonly string[], own?: Map<string, Variable>): Promise<Variables> {
  const shell = new Variables(sources, own)
  const found = new Map<string, Variable>()
  for (const path of paths)
    shell.read({ path, text: (await readText(path)) ?? '', origin: 'dotenv', prefix: '' }, found)
  return shell.with(found)
}

/** Reads an env file as a project's .env is read. Returns its values under the names of their secrets. */
export function envFileSecrets(path: string, text: string, shell: NodeJS.ProcessEnv): Map<string, Variable> {
  const found = new Map<string, Variable>()
  new Variables(sourcesOf(shell)).read({ path, text, origin: 'dotenv', prefix: '' }, found)
  return new Map([...found.values()].map(variable => [variable.name, variable]))
}

/** Returns the files that `docker compose` would read in `directory`. `names` lists the directory's entries. */
export async function findComposeFiles(
  directory: string,
  names: readonly string[],
  shell: NodeJS.ProcessEnv,
): Promise<string[]> {
  const main = FILES.find(name => names.includes(name))
  // Ignore errors in .env if there is no Compose file, because .env may then use another program's syntax.
  const variables = await readDotenv(sourcesOf(shell), [join(directory, '.env')]).catch((error: unknown) => {
    if (main !== undefined) throw error
  })
  const listed = variables?.given('COMPOSE_FILE')?.value
  const separator = variables?.given('COMPOSE_PATH_SEPARATOR')?.value || delimiter
  if (listed) return listed.split(separator).map(file => pathFrom(directory, file))
  const found = main === undefined ? [] : [main, ...OVERRIDES.filter(name => names.includes(name)).slice(0, 1)]
  return found.map(name => join(directory, name))
}

async function envFilesOf(directory: string, { envFiles = [], shell }: ProjectOptions): Promise<readonly string[]> {
  const named = envFiles.length > 0 ? envFiles : (shell.COMPOSE_ENV_FILES ?? '').split(',').filter(Boolean)
  for (const file of named)
    if ((await readText(file)) === undefined) throw new FleetError('bad-input', `there is no env file ${file}`)
  if (named.length > 0) return named
  return parseBoolean(shell.COMPOSE_DISABLE_ENV_FILE ?? '') ? [] : [join(directory, '.env')]
}

/** Finds a project's stack and group, without reading its services. */
export async function identifyProject(
  files: readonly string[],
  options: ProjectOptions,
): Promise<Pick<Project, 'stack' | 'group'>> {
  const directory = dirname(files[0]!)
  const variables = await readDotenv(sourcesOf(options.shell), await envFilesOf(directory, options))
  const { name, group } = await identityOf(files, new Loader(directory), variables, options)
  return { stack: stackOf(name), group }
}

export async function loadProject(files: readonly string[], options: ProjectOptions): Promise<Project> {
  const directory = dirname(files[0]!)
  const envFiles = await envFilesOf(directory, options)
  const loader = new Loader(directory)
  const { name, group } = await identityOf(files, loader, await readDotenv(sourcesOf(options.shell), envFiles), options)
  const stack = stackOf(name)
  const sources = {
    ...sourcesOf(options.shell),
    stored: new Set(await options.storedSecrets?.(stack, group)),
    defersCredentials: options.defersCredentials ?? false,
  }
  const own: Variable = { name, value: name, origin: 'literal', place: '', isCredential: false, isPublic: true }
  const { COMPOSE_PROJECT_NAME: _, ...shell } = options.shell
  const variables = await readDotenv({ ...sources, shell }, envFiles, new Map([['COMPOSE_PROJECT_NAME', own]]))
  const notes: Notes = new Map()
  const root = new Field(await loader.load(files, { directory, variables }), [], notes)
  const profiles = options.profiles?.length
    ? options.profiles
    : (variables.given('COMPOSE_PROFILES')?.value ?? '').split(',').map(profile => profile.trim())
  const absolute = envFiles.map(file => resolve(file))
  return {
    ...{ name, stack, group, directory, root, notes, variables, profiles },
    envFiles: absolute,
    files: [...absolute, ...loader.files],
  }
}

/** Finds the project's name and group. They are needed first, since they say whose secrets stand in for variables. */
async function identityOf(
  files: readonly string[],
  loader: Loader,
  variables: Variables,
  { projectName }: ProjectOptions,
): Promise<Pick<Project, 'name' | 'group'>> {
  const directory = dirname(files[0]!)
  const root = new Field(await loader.peek(files, { directory, variables }), [], new Map())
  const given = projectName || variables.given('COMPOSE_PROJECT_NAME')?.value
  if (given && given !== projectNameOf(given))
    throw new FleetError(
      'bad-input',
      `the project's name may have only lower-case letters, digits, "-" and "_", and must begin with a letter or a digit; correct ${projectName ? 'the name on the command line' : 'COMPOSE_PROJECT_NAME'}`,
    )
  const name = given || projectNameOf(root.get('name')?.text() ?? '') || projectNameOf(basename(resolve(directory)))
  if (name === '')
    throw new FleetError('bad-input', `${files[0]}:1: the directory's name cannot name the project; add "name: NAME"`)
  const group = root.get('x-fleet')?.get('group')
  if (group?.text() === '') throw group.mistake('expected the name of a group')
  return { name, group: group?.text() }
}
