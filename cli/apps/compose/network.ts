// Reads a service's networks and other names. A stack has one network, on which every name of a service resolves.
import type { Field } from './field.ts'
import type { Project } from './project.ts'
import { carry, carryItems, type Service } from './service.ts'

/** The drivers whose networks are private to their containers, as a stack's is. */
const PRIVATE_DRIVERS = ['bridge', 'overlay', 'default', '']

export function readNetwork(service: Service): void {
  const { field } = service
  carry(service, field.get('network_mode'), 'run.networkMode', mode => {
    const text = mode.text()
    if (text === 'host' || text === 'none') return text
    if (!/^(service|container):/.test(text)) return undefined
    throw mode.refusal('two services cannot share one network interface; remove this, and reach the other by its name')
  })
  for (const key of ['hostname', 'domainname'])
    carry(service, field.get(key), `run.${key}`, name => name.text() || undefined)
  carryItems(service, field.get('extra_hosts'), 'run.extraHosts', item => item.text().replace('=', ':'))
  for (const [key, setting] of Object.entries({ dns: 'dns', dns_search: 'dnsSearch', dns_opt: 'dnsOptions' }))
    carryItems(service, field.get(key), `run.${setting}`, item => item.text() || undefined)
}

const networksOf = ({ field }: Service): [string, Field][] => {
  const listed = field.get('networks')?.entries() ?? []
  return listed.length > 0 || field.get('network_mode') !== undefined
    ? listed
    : [['default', field.withValue({ value: null })]]
}

/** Gives each service its other names, and reports what one network cannot do. Needs the services' other settings. */
export function connect(project: Project, services: readonly Service[]): void {
  const words = new Set(
    services.flatMap(({ draft, field }) =>
      draft.texts().flatMap(([, text]) => field.values.reveal(text).match(/[\w.-]+|[\da-f]*:[\da-f:]{2,}/gi) ?? []),
    ),
  )
  const byName = new Map(services.map(service => [service.name, service]))
  for (const service of services) {
    const { name, field } = service
    addAlias(service, name, field)
    for (const other of [field.get('container_name'), field.get('hostname')])
      other?.attempt(() => addAlias(service, other.text(), other))
    for (const container of [`${project.name}-${name}-1`, `${project.name}_${name}_1`])
      if (words.has(container)) addAlias(service, container, field)
    for (const [key, network] of networksOf(service))
      network.attempt(() => readAttachment(project, service, key, network, words))
  }
  for (const { field } of services)
    for (const link of field.get('links')?.items() ?? [])
      link.attempt(() => {
        const [name = '', alias = name] = link.text().split(':')
        if (byName.has(name)) addAlias(byName.get(name)!, alias, link)
      })
  warnOfIsolation(project, services)
}

function addAlias({ label, draft }: Service, name: string, field: Field): void {
  if (![label, '', 'localhost'].includes(name.toLowerCase())) draft.add('run.aliases', name, field)
}

function readAttachment(project: Project, service: Service, key: string, network: Field, words: Set<string>): void {
  for (const alias of network.get('aliases')?.items() ?? []) addAlias(service, alias.text(), alias)
  // These choose among a container's networks.
  network.ignore('priority', 'gw_priority')
  for (const field of [network.get('ipv4_address'), network.get('ipv6_address')]) {
    if (field === undefined || field.text() === '') continue
    if (words.has(field.text()))
      field.refuse(`fleetd chooses the addresses, and the project uses this one; write the name ${service.label} there`)
    else field.warn(`fleetd chooses the addresses, so ${service.name} is reached only by its name`)
  }
  const definitions = project.root.get('networks')
  const definition = definitions?.get(key)
  if (key !== 'default' && !definitions?.has(key))
    throw network.mistake('this network is not defined; add it to the top-level "networks"')
  definition?.attempt(readDefinition)
}

export function isExternal(definition: Field | undefined): boolean {
  const external = definition?.get('external')
  return external !== undefined && (!external.isText || external.boolean())
}

function readDefinition(network: Field): void {
  const driver = network.get('driver')
  if (driver !== undefined && !PRIVATE_DRIVERS.includes(driver.text()))
    throw driver.refusal('a stack has a private network; to be on the LAN, use "network_mode: host"')
  if (isExternal(network))
    network.warn('no other project is on this network; to let one connect, publish a port or set x-fleet.run.services')
  if (network.get('enable_ipv6')?.boolean()) network.get('enable_ipv6')!.warn("a stack's network has only IPv4")
  for (const key of ['ipam', 'driver_opts'])
    network.get(key)?.warn("fleetd chooses the addresses and options of a stack's network")
  network.ignore('name', 'external', 'labels', 'attachable', 'enable_ipv4', 'internal')
}

function warnOfIsolation({ root }: Project, services: readonly Service[]): void {
  const definitions = root.get('networks')
  const members = services
    .map(service => ({ name: service.name, networks: networksOf(service).map(([key]) => key) }))
    .filter(({ networks }) => networks.length > 0)
  const internal = (key: string): Field | undefined => {
    const flag = definitions?.get(key)?.get('internal')
    return flag?.attempt(() => flag.boolean()) ? flag : undefined
  }
  for (const { name, networks } of members)
    if (networks.every(internal))
      internal(networks[0]!)!.warn(`a stack's network is not internal, so ${name} can connect to the outside`)
  for (const one of members) {
    const own = new Set(one.networks)
    const other = members.find(({ networks }) => !networks.some(key => own.has(key)))
    if (other !== undefined)
      return definitions?.warn(
        `a stack has one network, so services such as ${one.name} and ${other.name} can reach each other`,
      )
  }
}
