// Reads a Compose project into deploy files, one for each service. It writes nothing and talks to no daemon. Values that
// may be credentials are returned apart from the settings, and appear in no message.
import { FleetError } from '../../../protocol/errors.ts'
import { plain } from '../../output/text.ts'
import type { DeployFile } from '../file/file.ts'
import type { Note } from './field.ts'
import { loadProject, type Project, type ProjectOptions } from './project.ts'
import { listServices, readServices } from './read-service.ts'
import type { Dependency, Image, Service } from './service.ts'
import { validate } from './validate.ts'
import type { Hidden, Origin } from './values.ts'

export type { Note } from './field.ts'
export { envFileSecrets, findComposeFiles, identifyProject } from './project.ts'

const MAX_LISTED = 100

export type ComposeOptions = Omit<ProjectOptions, 'defersCredentials'>

export interface ComposeService {
  /** The service's name in the Compose file. */
  readonly service: string
  /** Its errors and `placeOf` point into the Compose file. */
  readonly file: DeployFile
  /** The service's settings, with the keys of deploy.yaml. */
  readonly content: Record<string, unknown>
  /** Set unless the service builds its image. */
  readonly image: Image | undefined
  /** Only services that are deployed. */
  readonly dependsOn: readonly Dependency[]
}

export interface ComposeProject {
  readonly stack: string
  readonly group: string | undefined
  readonly directory: string
  readonly files: readonly string[]
  /** The services of the active profiles, dependencies first. */
  readonly services: readonly ComposeService[]
  /** The names in the stack of the services that profiles or `replicas: 0` leave out. */
  readonly inactive: readonly string[]
  /** The secrets that the services refer to, without those whose values only the stack has. */
  readonly secrets: Map<string, { value: string; origin: Origin; place: string }>
  readonly warnings: readonly string[]
}

/** Throws one `bad-input` that names every key that cannot be honoured, with its line. */
export async function readCompose(files: readonly string[], options: ComposeOptions): Promise<ComposeProject> {
  const project = await loadProject(files, options)
  const all = listServices(project)
  const active = all.filter(({ leftOut }) => leftOut === undefined)
  const { services, secrets } = await readServices(project, all, active)
  const deployFiles = services.map(service => validate(files[0]!, service))
  const notes = notesOf(project).filter(
    ({ service }) => service === undefined || active.some(({ name }) => name === service),
  )
  const [first, ...more] = linesOf(notes, 'dropped')
  if (first !== undefined) throw new FleetError('bad-input', first, more.length > 0 ? { detail: { more } } : {})
  const stored = [...secrets].flatMap(([name, { value }]) => (value === undefined ? name : []))
  const storedWarning = `not set here, so the stack's stored secrets are used: ${stored.join(', ')}`
  return {
    ...{ stack: project.stack, group: project.group, directory: project.directory, files },
    services: services.map(({ name, draft, image, dependsOn }, at) => ({
      ...{ service: name, file: deployFiles[at]!, content: draft.content, image, dependsOn },
    })),
    inactive: all.filter(service => !active.includes(service)).map(({ label }) => label),
    secrets: new Map(
      [...secrets].flatMap(([name, { value, origin, place }]) =>
        value === undefined ? [] : [[name, { value, origin, place }]],
      ),
    ),
    warnings: [...linesOf(notes, 'review'), ...(stored.length > 0 ? [storedWarning] : [])],
  }
}

export interface ConvertedService extends Pick<ComposeService, 'service' | 'content' | 'image'> {
  /** Why this service should not be deployed with the others, if there is a reason. */
  readonly leftOut: string | undefined
}

export interface Conversion extends Pick<ComposeProject, 'stack' | 'group' | 'directory' | 'files'> {
  /** All services, dependencies first. */
  readonly services: readonly ConvertedService[]
  /** `isSet` is false if the user must choose the value. */
  readonly secrets: readonly (Pick<Hidden, 'origin' | 'place'> & { readonly name: string; readonly isSet: boolean })[]
  readonly notes: readonly Note[]
}

/** Like `readCompose`, but leaves out what cannot be honoured and lists it in `notes`. The result holds no credential. */
export async function convertCompose(files: readonly string[], options: ComposeOptions): Promise<Conversion> {
  const project = await loadProject(files, { ...options, defersCredentials: true })
  const all = listServices(project)
  const { services, secrets } = await readServices(project, all, all)
  for (const service of services) validate(files[0]!, service)
  warnOfSharing(services)
  return {
    ...{ stack: project.stack, group: project.group, directory: project.directory, files },
    services: services.map(({ name, draft, image, leftOut }) => ({
      service: name,
      content: draft.content,
      image,
      leftOut,
    })),
    secrets: [...secrets].map(([name, { value, origin, place }]) => ({
      name,
      origin,
      place,
      isSet: value !== undefined,
    })),
    notes: notesOf(project),
  }
}

/** Deploy files are deployed one by one, so nothing places those that share a volume together. */
function warnOfSharing(services: readonly Service[]): void {
  const users = new Map<unknown, Service[]>()
  for (const service of services)
    for (const volume of (service.draft.get('run.sharedVolumes') ?? []) as unknown[])
      users.set(volume, [...(users.get(volume) ?? []), service])
  for (const sharing of [...users.values()].filter(each => each.length > 1)) {
    const names = sharing.map(({ name }) => name).join(', ')
    sharing[0]!.field.warn(`${names} share a volume; name the same host in the placement.hosts of each`)
  }
}

const byPlace = new Intl.Collator('en', { numeric: true })

const notesOf = ({ notes }: Project): Note[] =>
  [...notes.values()]
    .map(note => ({ ...note, key: plain(note.key), text: plain(note.text) }))
    .sort((a, b) => byPlace.compare(a.place, b.place))

/** Formats notes. What several services inherit from one line is said once, and so is a warning with the same text. */
function linesOf(notes: readonly Note[], code: Note['code']): string[] {
  const lines = new Map<string, string>()
  for (const { place, key, text } of notes.filter(note => note.code === code)) {
    const id = text.startsWith('${') ? text : `${place} ${text} ${key.split('.').at(-1)}`
    if (!lines.has(id)) lines.set(id, `${place}: ${key}: ${text}`)
  }
  const rest = lines.size - MAX_LISTED
  return [...[...lines.values()].slice(0, MAX_LISTED), ...(rest > 0 ? [`and ${rest} more`] : [])]
}
