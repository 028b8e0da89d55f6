import { lookup, Resolver } from 'node:dns/promises'
import { readFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { FleetError } from '../../../protocol/index.ts'
import { type Endpoint, isLocalHost } from './address.ts'
import { isOnLink, leadsToThisHost } from './interfaces.ts'

const QUERY_TIMEOUT_MS = 1_000
const QUERY_TRIES = 2

/** The text of /etc/hosts and /etc/resolv.conf. */
export interface NameFiles {
  readonly hosts: string
  readonly resolvConf: string
}

/** Resolves an endpoint's host name to all of its IP addresses. Rejects with `unavailable`. */
export async function resolveEndpoint(endpoint: Endpoint, lanOnly: boolean): Promise<readonly Endpoint[]> {
  const { host: name, port } = endpoint
  if (isIP(name) !== 0) return [endpoint]
  const hosts = lanOnly ? await resolveOnLan(name, await readNameFiles()) : await resolveWithSystem(name)
  return hosts.map(host => ({ host, port }))
}

async function resolveWithSystem(name: string): Promise<readonly string[]> {
  try {
    return (await lookup(name, { all: true, verbatim: true })).map(({ address }) => address)
  } catch (cause) {
    throw new FleetError('unavailable', `cannot resolve ${name}: ${(cause as NodeJS.ErrnoException).code}`, { cause })
  }
}

async function readNameFiles(): Promise<NameFiles> {
  const read = (path: string): Promise<string> => readFile(path, 'utf8').catch(() => '')
  return { hosts: await read('/etc/hosts'), resolvConf: await read('/etc/resolv.conf') }
}

/**
 * Resolves a name from the hosts file, or else through name servers on directly attached networks. Bypasses the system
 * resolver, which may pass the name to systemd-resolved or nscd regardless of resolv.conf.
 */
export async function resolveOnLan(name: string, files: NameFiles): Promise<readonly string[]> {
  const bare = name.replace(/\.$/, '')
  const listed = entriesOf(files.hosts).filter(([host = '', ...names]) => isIP(host) !== 0 && names.includes(bare))
  if (listed.length > 0) return listed.map(([host]) => host!)
  const settings = entriesOf(files.resolvConf)
  const resolver = new Resolver({ timeout: QUERY_TIMEOUT_MS, tries: QUERY_TRIES })
  const servers = await lanServers(name, settings)
  resolver.setServers(servers)
  for (const candidate of withSearchDomains(name, settings)) {
    const answers = await Promise.allSettled([resolver.resolve4(candidate), resolver.resolve6(candidate)])
    const hosts = answers.flatMap(answer => (answer.status === 'fulfilled' ? answer.value : []))
    if (hosts.length > 0) return hosts
  }
  throw new FleetError(
    'unavailable',
    `cannot resolve ${name}: the name servers (${servers.join(', ')}) returned no address`,
  )
}

/**
 * Returns the name servers that --lan-only allows. If there are none, rejects with an error that explains why each
 * server was excluded.
 */
async function lanServers(name: string, settings: readonly string[][]): Promise<readonly string[]> {
  const servers = settings.flatMap(([key, host = '']) => (key === 'nameserver' && isIP(host) !== 0 ? [host] : []))
  const refusals = await Promise.all(servers.map(reasonToRefuse))
  const allowed = servers.filter((_, index) => refusals[index] === undefined)
  if (allowed.length > 0) return allowed
  throw new FleetError(
    'unavailable',
    `cannot resolve ${name} with --lan-only: ${refusals.join(', and ') || 'no name server is configured'}; use an IP address, add the name to /etc/hosts, or list a name server of the LAN in /etc/resolv.conf`,
  )
}

async function reasonToRefuse(server: string): Promise<string | undefined> {
  const host = server.replace(/%.*$/, '')
  // Require a directly attached network, because a private address may still be behind a router.
  if (!isLocalHost(host) || !(isOnLink(host) || (await leadsToThisHost(host))))
    return `the resolver ${host} is not on the LAN`
  if (await leadsToThisHost(host))
    return `the resolver ${host} runs on this host and may forward DNS queries outside the LAN`
  return undefined
}

/** Expands a name with the DNS search domains, in the query order of resolv.conf(5) with the default `ndots`. */
function withSearchDomains(name: string, settings: readonly string[][]): readonly string[] {
  if (name.endsWith('.')) return [name]
  const domains = settings.filter(([key]) => key === 'search' || key === 'domain').at(-1) ?? []
  const qualified = domains.slice(1).flatMap(domain => (domain === '.' ? [] : [`${name}.${domain}`]))
  return name.includes('.') ? [name, ...qualified] : [...qualified, name]
}

/** The words of each line, in lower case and without comments. */
const entriesOf = (text: string): string[][] =>
  text
    .toLowerCase()
    .split('\n')
    .map(line =>
      line
        .replace(/[#;].*/, '')
        .trim()
        .split(/\s+/),
    )
