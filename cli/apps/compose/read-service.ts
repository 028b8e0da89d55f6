// Reads each service of a project into the content of a deploy file.
import { readCommand, readHealthcheck } from './command.ts'
import { credentialFilesOf } from './credential-files.ts'
import { Draft } from './draft.ts'
import { readEnvironment, readLabels } from './environment.ts'
import { readExtension } from './extension.ts'
import type { Field } from './field.ts'
import { buildsOf, readImage } from './image.ts'
import { dependenciesOf, inOrder, readPlacement, readRestart, whyLeftOut } from './lifecycle.ts'
import { assertFewServices } from './loader.ts'
import { readMountedFiles } from './mounted-files.ts'
import { labelsOf } from './names.ts'
import { connect, readNetwork } from './network.ts'
import { readOptions } from './options.ts'
import { readPorts } from './ports.ts'
import type { Project } from './project.ts'
import { Secrets } from './secrets.ts'
import type { Image, Service } from './service.ts'
import { softwareOf } from './software.ts'
import { NODE_COST } from './tree.ts'
import { refuseUnread } from './unsupported.ts'
import type { Hidden } from './values.ts'
import { Volumes } from './volumes.ts'

const MAX_VALUES = 4096

export interface ReadService extends Service {
  readonly image: Image | undefined
}

/** Lists all services, dependencies first, without their settings. */
export function listServices(project: Project): Service[] {
  const { root } = project
  // `version` is obsolete, and the definitions are read by the services that use them.
  root.ignore('version', 'name', 'models')
  for (const key of ['volumes', 'networks', 'secrets', 'configs']) root.get(key)
  assertFewServices(root.get('services')?.node)
  const fields = new Map(root.get('services')?.entries())
  if (fields.size === 0) throw root.mistake('the Compose file has no services; expected them under the key "services"')
  for (const [name, field] of fields)
    if (!/^[\w.-]{1,128}$/.test(name))
      throw field.mistake('expected a name of letters, digits, dot, dash or underscore')
  for (const field of fields.values()) assertSmall(field)
  const labels = labelsOf([...fields.keys()])
  const services = [...fields].map(([name, field]) => ({
    ...{ name, field, label: labels.get(name)!, draft: new Draft(field) },
    leftOut: whyLeftOut(project, field),
    dependsOn: dependenciesOf(project, field, fields),
  }))
  return inOrder(services)
}

/** Stops early at a service that no release could hold. */
function assertSmall(service: Field): void {
  const waiting = [service.node]
  for (const { value, place } of waiting) {
    if (typeof value !== 'string') for (const child of value?.values() ?? []) waiting.push(child)
    if (waiting.length > MAX_VALUES)
      throw service.withValue({ place }).mistake(`a service has at most ${MAX_VALUES} values`)
  }
  service.values.spend(NODE_COST * waiting.length, service.node.place)
}

/** Reads the settings of the `wanted` services. What cannot be honoured is left out, with a note. */
export async function readServices(
  project: Project,
  all: readonly Service[],
  wanted: readonly Service[],
): Promise<{ services: ReadService[]; secrets: ReadonlyMap<string, Hidden> }> {
  const builds = buildsOf(project, all)
  const volumes = new Volumes(project, { all, wanted }, await credentialFilesOf(project, all))
  const services: ReadService[] = []
  for (const service of wanted) {
    const { field, draft } = service
    for (const [key, value] of Object.entries({ stack: project.stack, name: service.label })) draft.set(key, value)
    draft.set('group', project.group, project.root.get('x-fleet')?.get('group'))
    const image = await readImage(project, service, builds)
    draft.set('groupSecrets', [])
    draft.set('run', {})
    readCommand(service)
    await readEnvironment(project, service)
    readNetwork(service)
    readPorts(service)
    await volumes.read(service)
    await readMountedFiles(project, service)
    field.get('healthcheck')?.attempt(health => readHealthcheck(service, health))
    await readLabels(project, service)
    readOptions(service)
    readPlacement(service)
    readExtension(project, service)
    readRestart(service, all)
    const isOwnImage = draft.fieldAt('source') === field.get('image') && draft.get('source') !== undefined
    if (isOwnImage && image !== undefined) warnOfLostData(service, image)
    services.push({ ...service, image: isOwnImage ? image : undefined })
  }
  connect(project, services)
  const secrets = new Secrets(project, services)
  for (const service of services) secrets.resolve(service)
  refuseUnread(project.root, name => wanted.some(service => service.name === name))
  return { services, secrets: secrets.byName }
}

function warnOfLostData({ field, draft }: Service, { reference }: Image): void {
  if (softwareOf(reference)?.isDatabase && ['volumes', 'tmpfs'].every(key => draft.get(['run', key]) === undefined))
    field.warn('this database has no volume for its data, which is lost at every restart; add one')
}
