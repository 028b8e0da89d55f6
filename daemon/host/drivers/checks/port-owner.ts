// Detects health checks that pass only because another process answers on the port. A check may legitimately reach a
// local proxy or database, so another listener is an error only if the program was meant to own that port.
import { lookup } from 'node:dns/promises'
import type { CheckConfig } from '../../../../protocol/index.ts'
import { type ProcessInfo, procFile } from '../process/process-table.ts'
import { answering, holderOf, isLocalAddress, socketsOf, tcpListeners, unixListeners } from './listeners.ts'
import { binds, type Endpoint, endpointOf, mentions, type PortUser } from './ports.ts'

/** Process names of web servers and proxies, which may answer for an app. The kernel cuts names to 15 characters. */
const WEB_SERVER = /^(nginx|openresty|caddy|haproxy|apache2|httpd|traefik|envoy|varnishd|lighttpd)$/
/** Process names of container engines that listen on the published ports of all their containers. */
const ENGINE = /^(dockerd|podman|rootlesskit)$/
/** Process names of port forwarders that listen on the published ports of a single container. */
const FORWARDER = /^(docker-proxy|conmon(rs)?|rootlessport.*|slirp4netns|pasta(\.avx2)?|passt(\.avx2)?|exe)$/

export interface CheckedProgram extends PortUser {
  /** True if the program has been healthy with these settings before. */
  readonly isProven: boolean
  processes(): Promise<readonly ProcessInfo[]>
}

/**
 * Describes another process that listens on a checked port (`holder`), and where the program itself listens (`own`).
 */
export interface Finding {
  readonly holder: { readonly name: string; readonly app: string | undefined; readonly isOlder: boolean }
  /**
   * Where the program itself listens, relative to `holder`. `shared`: on the same address and port (SO_REUSEPORT).
   * `same-port`: on the same port at another address.
   */
  readonly own: 'shared' | 'same-port' | 'elsewhere' | 'nothing'
}

export function isMistaken(
  program: Omit<CheckedProgram, 'processes'>,
  check: CheckConfig,
  { holder, own }: Finding,
): boolean {
  const endpoint = endpointOf(check)!
  const isForwarder = FORWARDER.test(holder.name)
  if (ENGINE.test(holder.name) || (isForwarder && !holder.isOlder) || own === 'same-port') return false
  if (binds(program, endpoint)) return true
  if (program.isProven) return false
  if (own === 'shared') return true
  if (own === 'elsewhere' || program.run.ports.length > 0 || WEB_SERVER.test(holder.name)) return false
  return mentions(program, endpoint.port) || (check.http !== undefined && (holder.app !== undefined || isForwarder))
}

/**
 * Returns an error message if a check passed because a process other than the program answered. Returns undefined if
 * the program answered, or if that cannot be determined.
 */
export async function foreignAnswer(program: CheckedProgram, check: CheckConfig): Promise<string | undefined> {
  const endpoint = endpointOf(check)
  const finding = endpoint && (await investigate(program, endpoint))
  if (finding === undefined || !isMistaken(program, check, finding)) return undefined
  const { name, app, pid } = finding.holder
  const holder = `${name} (pid ${pid})${app === undefined ? '' : ` of app ${app}`}`
  return `port ${endpoint!.port} is in use by ${holder}, not by this program; stop that process, or use a different port`
}

async function investigate(
  program: CheckedProgram,
  { host, port }: Endpoint,
): Promise<(Finding & { holder: ProcessInfo }) | undefined> {
  const addresses = (await lookup(host, { all: true })).map(({ address }) => address).filter(isLocalAddress)
  const listeners = addresses.length === 0 ? [] : await tcpListeners()
  const candidates = addresses.flatMap(address => answering(listeners, address, port))
  if (candidates.length === 0) return undefined
  const processes = await program.processes()
  const sockets = new Set(processes.flatMap(({ pid }) => socketsOf(pid)))
  const foreign = candidates.find(({ inode }) => !sockets.has(inode))
  const holder = foreign && (await holderOf(foreign.inode))
  if (holder === undefined) return undefined
  const isOlder = processes.every(({ startTime }) => Number(holder.startTime) < Number(startTime))
  const app = /(?:^|\0)FLEET_LAYER=([\w.-]{1,128})\0/.exec(await procFile(holder.pid, 'environ'))?.[1]
  const found = { holder: { ...holder, app, isOlder } }
  const own = listeners.filter(({ inode }) => sockets.has(inode))
  if (own.some(each => candidates.includes(each))) return { ...found, own: 'shared' }
  if (own.some(each => each.port === port)) return { ...found, own: 'same-port' }
  const listens = own.length > 0 || (await unixListeners()).some(inode => sockets.has(inode))
  return { ...found, own: listens ? 'elsewhere' : 'nothing' }
}
