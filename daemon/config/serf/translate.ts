import { lookup } from 'node:dns/promises'
import { isIP } from 'node:net'
import {
  completeAddress,
  type Endpoint,
  formatEndpoint,
  isToken,
  PEER_PORT,
  splitHostPort,
} from '../../../protocol/index.ts'
import { configSchema } from '../schema.ts'
import { readTagsFile } from './files.ts'
import { ALL_KEYS, type KeyName, quoted, type Report, type Setting } from './keys.ts'

type Values = Record<string, unknown>
type Name = keyof typeof configSchema.shape

const RPC_PORT = 7373
const EVERY_INTERFACE = '0.0.0.0'
const MAX_TOKEN_BYTES = 512

/** Serf's merge rule for a single value: the last one wins, but an empty string, zero or false overrides nothing. */
export const lastOf = (settings: readonly Setting[], key: KeyName): Setting | undefined =>
  settings.findLast(setting => setting.key === key && Boolean(setting.value))

/** Turns Serf's settings, in the order given, into fleetd's. Lists are concatenated and tags merged, as in Serf. */
export async function translate(settings: readonly Setting[], report: Report): Promise<Values> {
  for (const [key, { ignored }] of ALL_KEYS) {
    const given = settings.findLast(setting => setting.key === key)
    if (given !== undefined && ignored !== undefined) report.notices.push(`${given.where} is ignored: ${ignored}`)
  }
  const one = (key: KeyName, name: Name, convert = (text: string): unknown => text): Values => {
    const setting = lastOf(settings, key)
    const value = setting && convert(String(setting.value))
    return setting !== undefined && isValid(name, value, setting, report) ? { [name]: value } : {}
  }
  return {
    serfRpc: `127.0.0.1:${RPC_PORT}`,
    mdns: lastOf(settings, 'discover') !== undefined,
    ...one('node_name', 'name'),
    ...one('profile', 'profile'),
    ...one('log_level', 'logLevel', text => text.toLowerCase().replace(/^err$/, 'error')),
    ...one('reconnect_timeout', 'reapAfter', text => (/^0[a-z]*$/.test(text) ? undefined : text)),
    ...one('rpc_addr', 'serfRpc', text => withPort(text, RPC_PORT)),
    ...one('advertise', 'advertise', text => [withPort(text, PEER_PORT)]),
    ...(await listenOf(settings, report)),
    ...(usesInterface(settings, report) ? one('interface', 'interface', text => [text]) : {}),
    tag: tagsOf(settings, report),
    join: joinOf(settings, report),
    eventHandler: handlersOf(settings, report),
  }
}

/** Validates a value against the schema of a fleetd setting. Any problem is reported under the setting's Serf name. */
function isValid(name: Name, value: unknown, setting: Setting, { problems }: Report): boolean {
  const [issue] = configSchema.shape[name].safeParse(value).error?.issues ?? []
  if (issue === undefined) return true
  const cause = issue.code === 'invalid_key' ? issue.issues[0]!.message : issue.message
  // Do not echo the value for `join`, which may be an invite token, or for a handler, whose error already quotes it.
  const found = name === 'join' || name === 'eventHandler' ? '' : `, found ${quoted(setting.tag ?? `${setting.value}`)}`
  problems.push(`${setting.where}: ${cause.replace(/^[A-Z][a-z ]+: (?=expected)/, '')}${found}`)
  return false
}

/** Adds the default host and port to an address. As in Go, an omitted host means every interface. */
const withPort = (text: string, port: number): string => completeAddress(text, { host: EVERY_INTERFACE, port })

/** Parses Serf's `bind` setting, with defaults. Returns undefined if it is not a valid address. */
function bindOf(settings: readonly Setting[]): Endpoint | undefined {
  const text = String(lastOf(settings, 'bind')?.value ?? EVERY_INTERFACE)
  return splitHostPort(text, { host: EVERY_INTERFACE, port: PEER_PORT })
}

/** Translates Serf's `bind` into `listen`. As in Serf, a host name is resolved, preferring IPv4. */
async function listenOf(settings: readonly Setting[], report: Report): Promise<Values> {
  const bind = lastOf(settings, 'bind')
  if (bind === undefined) return {}
  const endpoint = bindOf(settings)
  if (endpoint === undefined) return isValid('listen', [bind.value], bind, report) ? { listen: [bind.value] } : {}
  const { host, port } = endpoint
  const isName = /^[a-z][\w.-]*$/i.test(host)
  const found = isName ? await lookup(host, { all: true }).catch(() => []) : [{ address: host }]
  const address = (found.find(({ address }) => isIP(address) === 4) ?? found[0])?.address
  if (address === undefined) {
    report.problems.push(`${bind.where}: cannot resolve ${quoted(host)}; give an IP address of this host`)
    return {}
  }
  const listen = [formatEndpoint({ host: address, port })]
  return isValid('listen', listen, bind, report) ? { listen } : {}
}

/** Whether Serf's `interface` setting applies. Unlike Serf, fleetd ignores it if an explicit address is also set. */
function usesInterface(settings: readonly Setting[], { notices }: Report): boolean {
  const given = lastOf(settings, 'interface')
  if (given === undefined) return false
  if (lastOf(settings, 'advertise') !== undefined || ![EVERY_INTERFACE, '::'].includes(bindOf(settings)?.host ?? '')) {
    notices.push(`${given.where} is ignored: bind or advertise already sets a specific address`)
    return false
  }
  notices.push(
    `${given.where} chooses the addresses to advertise, but fleetd still listens on all interfaces; set bind to restrict listening`,
  )
  return true
}

export function rpcAuthOf(settings: readonly Setting[], { problems }: Report): string | undefined {
  const given = lastOf(settings, 'rpc_auth')
  if (given === undefined) return undefined
  const token = String(given.value)
  if (token !== token.trim() || Buffer.byteLength(token) > MAX_TOKEN_BYTES)
    problems.push(`${given.where}: expected at most ${MAX_TOKEN_BYTES} bytes, with no white space at either end`)
  return token
}

function tagsOf(settings: readonly Setting[], report: Report): Record<string, unknown> {
  const given = settings.filter(({ key }) => key === 'tags')
  const [file, role] = [lastOf(settings, 'tags_file'), lastOf(settings, 'role')]
  if (file !== undefined) {
    if (given.length > 0) report.problems.push(`${file.where}: cannot be combined with ${given[0]!.where}; remove one`)
    report.notices.push(`${file.where} is only read, never written: fleetd saves run-time tag changes in --data-dir`)
    given.push(...readTagsFile(String(file.value), report))
  }
  if (role !== undefined) given.push({ ...role, tag: 'role' })
  const merged = [...new Map(given.map(setting => [setting.tag!, setting]))]
  const valid = merged.filter(([tag, setting]) => isValid('tag', { [tag]: setting.value }, setting, report))
  return Object.fromEntries(valid.map(([tag, { value }]) => [tag, value]))
}

/** Collects the join targets. As in Serf, the port defaults to this node's, and NAME/ADDRESS is accepted. */
function joinOf(settings: readonly Setting[], report: Report): string[] {
  const defaultPort = bindOf(settings)?.port || PEER_PORT
  const targets = settings
    .filter(({ key, value }) => (key === 'start_join' || key === 'retry_join') && value !== '')
    .flatMap(setting => {
      const text = String(setting.value).trim()
      const isComplete = isToken(text) || text.startsWith('/')
      const target = isComplete ? text : withPort(text.replace(/^[\w.-]+\/(?!\/)/, ''), defaultPort)
      return isValid('join', [target], setting, report) ? [target] : []
    })
  return [...new Set(targets)]
}

function handlersOf(settings: readonly Setting[], report: Report): string[] {
  const specs = new Set<string>()
  for (const setting of settings.filter(({ key }) => key === 'event_handlers')) {
    const spec = String(setting.value)
    if (specs.has(spec))
      report.notices.push(
        `${setting.where} repeats ${quoted(spec)}; the duplicate is ignored, so the handler runs only once per event`,
      )
    else if (isValid('eventHandler', [spec], setting, report)) specs.add(spec)
  }
  return [...specs]
}
