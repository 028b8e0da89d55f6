// Converts a Compose project into deploy files. It writes nothing to disk, and its result contains no credential
// values.
import { join } from 'node:path'
import { plain } from '../../output/text.ts'
import { deployContent } from './deploy-file.ts'
import type { Note } from './field.ts'
import type { FindImage } from './image.ts'
import { connect } from './names.ts'
import { loadProject } from './project.ts'
import { readServices, stackOf } from './read-service.ts'
import { Secrets } from './secrets.ts'
import type { Service } from './service.ts'
import { dropUnread } from './unsupported.ts'

export type { Note } from './field.ts'
export { findComposeFiles } from './project.ts'

export interface ConvertedService {
  readonly service: string
  /** The path where the service's deploy file will be written. */
  readonly file: string
  readonly content: Record<string, unknown>
  /** The reason why this service should not be deployed with the others, if any. */
  readonly leftOut: string | undefined
}

export interface Conversion {
  readonly from: readonly string[]
  /** The services, in deployment order. */
  readonly services: readonly ConvertedService[]
  readonly secrets: readonly { readonly name: string; readonly origin: string; readonly file: string | undefined }[]
  readonly notes: readonly Note[]
}

export interface ConversionOptions {
  readonly shell: NodeJS.ProcessEnv
  readonly group: string | undefined
  readonly findImage: FindImage
}

export async function convertCompose(files: readonly string[], options: ConversionOptions): Promise<Conversion> {
  const project = await loadProject(files, options.shell)
  const services = await readServices(project, options.findImage)
  connect(services)
  const secrets = new Secrets(project.credentials, services)
  const whole = { stack: stackOf(project), group: options.group, services, secrets }
  const converted = inOrder(services).map(service => ({ service, ...deployContent(service, whole) }))
  dropUnread(project.root)
  const safe = (text: string): string => plain(project.credentials.replace(text, ({ name }) => `\${${name}}`))
  return {
    from: files,
    services: converted.map(({ service: { name, label, leftOut }, content }) => ({
      service: name,
      file: join(project.directory, `deploy.${label}.yaml`),
      content,
      leftOut: leftOut && safe(leftOut),
    })),
    secrets: [...new Set(converted.flatMap(each => each.secrets))].map(name => {
      const { origin, file } = secrets.byName.get(name)!
      return { name, origin: safe(origin), file: file && safe(file) }
    }),
    notes: project.notes.map(note => ({ ...note, key: safe(note.key), text: safe(note.text) })),
  }
}

/** Sorts services so that each follows its `depends_on` and, where possible, the services that it connects to. */
function inOrder(services: readonly Service[]): Service[] {
  const waiting = new Set(services)
  const ordered: Service[] = []
  while (waiting.size > 0) {
    const others = [...waiting]
    const ready = others.filter(({ dependsOn }) => !others.some(({ name }) => dependsOn.has(name)))
    const next = ready.find(each => !others.some(other => other !== each && each.uses.has(other))) ?? ready[0]
    if (next === undefined)
      throw others[0]!.field.mistake(`depends_on has a cycle among ${others.map(({ name }) => name).join(', ')}`)
    waiting.delete(next)
    ordered.push(next)
  }
  return ordered
}
