import { BlockList, isIP } from 'node:net'
import { FleetError } from '../../../../protocol/index.ts'

export interface ProxySettings {
  /**
   * The name of the environment variable that set the proxy. Messages show this name instead of the URL, which may
   * contain a password.
   */
  readonly variable: string
  readonly url: string
  readonly noProxy: string
}

/** The proxy variables, by precedence. All remote requests use HTTPS, so HTTP_PROXY is only a fallback. */
const VARIABLES = ['HTTPS_PROXY', 'https_proxy', 'HTTP_PROXY', 'http_proxy']

export function proxyIn(env: NodeJS.ProcessEnv): ProxySettings | undefined {
  const variable = VARIABLES.find(name => env[name]?.trim())
  if (variable === undefined) return undefined
  const value = env[variable]!.trim()
  return {
    variable,
    url: value.includes('://') ? value : `http://${value}`,
    noProxy: env.NO_PROXY || env.no_proxy || '',
  }
}

export function assertUsable({ variable, url }: ProxySettings): void {
  if (URL.canParse(url) && /^(https?|socks5):/i.test(url) && !/%(?![\da-f]{2})/i.test(url)) return
  throw new FleetError(
    'bad-input',
    `${variable} is not the address of a proxy; write http://[USER:PASSWORD@]HOST:PORT, with the password URL-encoded`,
  )
}

/**
 * Whether NO_PROXY exempts the host through `*` or an IP range such as 10.0.0.0/8. These forms are checked here because
 * undici only matches host names.
 */
export function isExempt({ hostname }: URL, { noProxy }: ProxySettings): boolean {
  const entries = noProxy.split(/[,\s]+/)
  const address = hostname.replaceAll(/[[\]]/g, '')
  const familyOf = (text: string): 'ipv4' | 'ipv6' => (isIP(text) === 6 ? 'ipv6' : 'ipv4')
  const ranges = new BlockList()
  for (const entry of entries) {
    const [, network = '', prefix] = /^([^/]*)(?:\/(\d+))?$/.exec(entry) ?? []
    const bits = isIP(network) === 6 ? 128 : 32
    if (isIP(network) !== 0 && Number(prefix ?? bits) <= bits)
      ranges.addSubnet(network, Number(prefix ?? bits), familyOf(network))
  }
  return entries.includes('*') || (isIP(address) !== 0 && ranges.check(address, familyOf(address)))
}
