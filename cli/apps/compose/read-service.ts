// Parses each service of a Compose project into the intermediate `Service` form.
import { basename, resolve } from 'node:path'
import { readCommand, readHealthcheck } from './command.ts'
import { hasMarker } from './credentials.ts'
import { readEnvironment } from './environment.ts'
import type { Field } from './field.ts'
import { type FindImage, readImage } from './image.ts'
import { readPlacement, readResources } from './limits.ts'
import { listeningPorts, readPorts } from './ports.ts'
import type { Project } from './project.ts'
import type { Image, Service } from './service.ts'
import { readStorage, type Storage } from './storage.ts'
import { dropNetworkKeys } from './unsupported.ts'

const MAX_SERVICES = 256
/** Leaves room for a number that makes the DNS label unique. */
const MAX_LABEL = 58

/** Names the stack as Compose names the project. */
export function stackOf({ root, variables, directory }: Project): string {
  const given = [variables.get('COMPOSE_PROJECT_NAME')?.value, root.get('name')?.text()]
  return toLabel(given.find(name => name && !hasMarker(name)) ?? basename(resolve(directory)))
}

const toLabel = (name: string): string =>
  name
    .toLowerCase()
    .replaceAll(/[^a-z0-9-]/g, '-')
    .slice(0, MAX_LABEL)
    .replaceAll(/^-+|-+$/g, '') || 'app'

export async function readServices(project: Project, findImage: FindImage): Promise<Service[]> {
  const { root } = project
  // Mark the obsolete `version` key as read, so that it gets no note. Compose ignores it too.
  root.get('version')
  const entries = root.get('services')?.entries() ?? []
  if (entries.length === 0)
    throw root.mistake('the Compose file has no services; expected them under the key "services"')
  if (entries.length > MAX_SERVICES) throw root.mistake(`the Compose file has more than ${MAX_SERVICES} services`)
  const services: Service[] = []
  const volumeUsers = new Map<string, string>()
  for (const [name, field] of entries) {
    const image = await readImage(project, field, findImage)
    const storage = await readStorage(project, field)
    reviewData(name, field, image, storage, volumeUsers)
    services.push(await readService(project, { name, label: labelFor(name, field, services), field, image }, storage))
  }
  for (const service of services) {
    reviewDependencies(service, services)
    for (const setting of [...service.env.values(), service.command, service.check])
      if (setting?.text.includes('/run/secrets/'))
        setting.field.review('/run/secrets is empty under fleetd; read the secret from an environment variable')
  }
  return services
}

async function readService(
  project: Project,
  known: Pick<Service, 'name' | 'label' | 'field' | 'image'>,
  { volumes, writable, kept }: Storage,
): Promise<Service> {
  const { name, field, image } = known
  const ports = readPorts(field)
  const { placement, leftOut } = readPlacement(field, kept.size > 0)
  const restart = field.get('restart')
  if (restart !== undefined && !['always', 'unless-stopped'].includes(restart.text()))
    restart.drop(
      'fleetd restarts a container whenever it exits; for a command that runs to completion, see preDeploy and jobs',
    )
  dropNetworkKeys(field)
  const [user, stopSignal, stopTimeout] = ['user', 'stop_signal', 'stop_grace_period'].map(key =>
    field.get(key)?.text(),
  )
  return {
    ...known,
    env: await readEnvironment(project, field),
    command: readCommand(project, name, field),
    ...readHealthcheck(project, name, field),
    ports,
    listens: listeningPorts(field, image, ports),
    dependsOn: dependenciesOf(field),
    uses: new Set(),
    run: { user: user || undefined, volumes, writable, resources: readResources(field), stopSignal, stopTimeout },
    placement,
    leftOut: inactiveProfiles(project, field) ?? leftOut,
  }
}

function labelFor(name: string, field: Field, earlier: readonly Service[]): string {
  if (!/^[\w.-]+$/.test(name)) throw field.mistake('expected a name of letters, digits, dot, dash or underscore')
  const plain = toLabel(name)
  let label = plain
  for (let count = 2; earlier.some(other => other.label === label); count++) label = `${plain}-${count}`
  return label
}

function inactiveProfiles({ variables }: Project, service: Field): string | undefined {
  const field = service.get('profiles')
  const profiles = field?.items().map(item => item.text()) ?? []
  const active = (variables.get('COMPOSE_PROFILES')?.value ?? '').split(',').map(profile => profile.trim())
  if (profiles.length === 0 || active.some(profile => profile === '*' || profiles.includes(profile))) return undefined
  field!.drop('fleetd does not support Compose profiles; deploy this service only to the groups that need it')
  return `only in profile ${profiles.join(', ')}`
}

function dependenciesOf(service: Field): Map<string, Field> {
  const links = (service.get('links')?.items() ?? []).map(link => [link.text().split(':')[0]!, link] as const)
  return new Map([...links, ...(service.get('depends_on')?.entries() ?? [])])
}

/**
 * Reports `depends_on` entries that name a missing service or wait for a service to exit. Deploying the services in
 * order satisfies all other entries, because `deploy` waits until each app is healthy.
 */
function reviewDependencies({ dependsOn }: Service, services: readonly Service[]): void {
  for (const [other, field] of dependsOn) {
    const needed = services.find(each => each.name === other)
    const condition = field.isText ? undefined : field.get('condition')?.text()
    if (!field.isText) field.get('required')
    if (needed === undefined) field.drop(`there is no service ${other}`)
    if (needed === undefined || condition !== 'service_completed_successfully') continue
    needed.leftOut = 'it is a one-off task, but fleetd would restart it whenever it exits'
    field.drop(
      `${other} is a one-off task, but fleetd restarts any app that exits; move its command to one app's preDeploy`,
    )
  }
}

function reviewData(name: string, field: Field, image: Image, storage: Storage, users: Map<string, string>): void {
  for (const [source, volume] of storage.kept) {
    if (users.has(source))
      volume.review(
        `apps cannot share volumes, so this service and ${users.get(source)} each get a separate volume for ${source}`,
      )
    else users.set(source, name)
  }
  if (storage.kept.size > 0)
    field.review(
      `this service's volumes start empty and stay on one host; name that host in placement.hosts, as in "hosts: [db1]"`,
    )
  else if (storage.volumes.length === 0 && (image.software?.isDatabase || image.facts.volumes.length > 0))
    field.review('the service has no volume, so its data is lost at every restart; add a volume to run.volumes')
}
