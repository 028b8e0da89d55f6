// Caddy closes every WebSocket when it reloads its configuration, so this one never changes while Caddy runs. It names
// no domain: Caddy looks routes and certificates up in the files of directory.ts, and instances in DNS.
import { isIPv6 } from 'node:net'
import { settings } from '../../../protocol/index.ts'

export const ROUTES = 'routes'
export const CERTIFICATES = 'certificates'
/** Begins the name of the file that stands for a route's service. No domain or path has this character. */
export const SERVICE_PREFIX = '@'

const CERTIFICATE_PATH = '/.well-known/ingress-certificate'
const CERTIFICATE_USER = 'caddy'

export interface CaddySettings extends Pick<settings.IngressSettings, 'httpPort' | 'httpsPort' | 'bind' | 'dns'> {
  readonly directory: string
  readonly group: string
  /** The thumbprint of the group's ACME account key. */
  readonly thumbprint: string
  /** Lets Caddy, and no other program, fetch the certificates from its own HTTP server. */
  readonly password: string
}

const hostAndPort = (host: string, port: number): string => `${isIPv6(host) ? `[${host}]` : host}:${port}`
const isWildcard = (bind: string): boolean => ['', '0.0.0.0', '::'].includes(bind)
export const localAddressOf = (bind = ''): string => (isWildcard(bind) ? '127.0.0.1' : bind)
const matching = (placeholder: string, pattern: string, name?: string): object => ({
  vars_regexp: { [placeholder]: { name, pattern } },
})
const respond = (status_code: number, more?: object): object[] => [{ handler: 'static_response', status_code, ...more }]
const within = (...routes: object[]): object[] => [{ handler: 'subroute', routes }]

/** Keeps a Host header such as ".." out of the file lookups. */
const IS_DOMAIN = matching('{http.request.host}', '^[a-z0-9][a-z0-9.-]*$')

/** Clients may send a name as it was typed. Caddy cannot change the case of a text, but it can replace each letter. */
const LETTERS = [...'abcdefghijklmnopqrstuvwxyz'].map(lower => [lower.toUpperCase(), lower] as const)
const LOWER_CASE_QUERY = { handler: 'rewrite', uri_substring: LETTERS.map(([find, replace]) => ({ find, replace })) }
const LOWER_CASE_HOST = {
  match: [matching('{http.request.host}', '[A-Z]')],
  handle: [
    { handler: 'headers', request: { replace: { Host: LETTERS.map(([search, replace]) => ({ search, replace })) } } },
  ],
}

export function caddyConfig(given: CaddySettings): object {
  const { bind = '', httpPort, httpsPort, password } = given
  const self = hostAndPort(localAddressOf(bind), httpPort)
  const url = `http://${CERTIFICATE_USER}:${password}@${self}${CERTIFICATE_PATH}`
  const server = (port: number, routes: object[]): object => ({
    listen: [hostAndPort(bind, port)],
    automatic_https: { disable: true },
    protocols: ['h1', 'h2'],
    routes: [LOWER_CASE_HOST, ...routes],
  })
  return {
    admin: { disabled: true, config: { persist: false } },
    // The proxy would log an error for each try of each held request. Requests that fail are still logged.
    logging: { logs: { default: { exclude: ['http.handlers.reverse_proxy'] } } },
    apps: {
      tls: { automation: { policies: [{ get_certificate: [{ via: 'http', url }] }] } },
      http: {
        http_port: httpPort,
        https_port: httpsPort,
        grace_period: '5s',
        servers: {
          http: server(httpPort, plainRoutes(given)),
          https: { ...server(httpsPort, secureRoutes(given)), tls_connection_policies: [{}] },
        },
      },
    },
  }
}

function plainRoutes({ directory, thumbprint, password, httpsPort, bind = '' }: CaddySettings): object[] {
  const credentials = Buffer.from(`${CERTIFICATE_USER}:${password}`).toString('base64')
  const root = `${directory}/${CERTIFICATES}`
  const remote_ip = { ranges: ['127.0.0.0/8', ...(isWildcard(bind) ? [] : [bind])] }
  const location = `https://{http.request.host}${httpsPort === 443 ? '' : `:${httpsPort}`}{http.request.uri}`
  return [
    {
      match: [{ path: [CERTIFICATE_PATH], remote_ip, header: { Authorization: [`Basic ${credentials}`] } }],
      handle: within(
        { handle: [LOWER_CASE_QUERY] },
        {
          match: [{ file: { root, try_files: ['/{http.request.uri.query.server_name}'] } }],
          handle: [
            { handler: 'rewrite', uri: '{http.matchers.file.relative}' },
            { handler: 'file_server', root, canonical_uris: false },
          ],
        },
        { handle: respond(404) },
      ),
    },
    {
      // The group has one account, so every host can answer a challenge without knowing of the order (RFC 8555, 8.1).
      match: [{ path_regexp: { name: 'challenge', pattern: '^/\\.well-known/acme-challenge/([\\w-]+)$' } }],
      handle: respond(200, {
        headers: { 'Content-Type': ['text/plain'] },
        body: `{http.regexp.challenge.1}.${thumbprint}`,
      }),
    },
    { match: [{ path: [settings.INGRESS_HEALTH_PATH] }], handle: respond(200) },
    {
      match: [{ ...IS_DOMAIN, file: { root: `${directory}/${ROUTES}`, try_files: ['/{http.request.host}/'] } }],
      handle: respond(308, { headers: { Location: [location] } }),
    },
    { handle: respond(404) },
  ]
}

function secureRoutes(given: CaddySettings): object[] {
  const segments = Array.from({ length: settings.MAX_PATH_SEGMENTS }, (_, at) => `{http.regexp.path.${at + 1}}`)
  const longestFirst = [...segments, ''].map(
    (_, at) => `/{http.request.host}${segments.slice(0, segments.length - at).join('')}/${SERVICE_PREFIX}*`,
  )
  const proxied = {
    match: [matching('{http.matchers.file.relative}', `/${SERVICE_PREFIX}([a-z0-9._-]+)$`, 'service')],
    handle: [reverseProxy(given)],
  }
  // A segment that no route can have ends the match, so a request's text never becomes part of a glob.
  const pattern = `^${'(/[\\w.~-]{1,100})?'.repeat(segments.length)}(/|$)`
  return [
    {
      match: [{ ...IS_DOMAIN, path_regexp: { name: 'path', pattern } }],
      handle: within({
        // Each twice, since a route's file may be replaced after Caddy has listed it and before it has checked it.
        match: [
          { file: { root: `${given.directory}/${ROUTES}`, try_files: longestFirst.flatMap(each => [each, each]) } },
        ],
        handle: within(proxied),
      }),
    },
    { handle: respond(404) },
  ]
}

function reverseProxy({ group, dns }: CaddySettings): object {
  // Over TCP, because Caddy does not switch to that when a given server's answer is too large for UDP.
  const resolver = dns === undefined ? undefined : { addresses: [`tcp/${dns}`] }
  return {
    handler: 'reverse_proxy',
    // The refresh time is well below a service's drain time, so an instance gets no request once it stops.
    dynamic_upstreams: {
      source: 'srv',
      name: `{http.regexp.service.1}.service.${group}.fleet.`,
      refresh: '250ms',
      resolver,
    },
    transport: {
      protocol: 'http',
      resolver,
      dial_timeout: '2s',
      // Below the idle timeout of most servers, so that none closes a connection just as it is used again.
      keep_alive: { idle_timeout: '1s' },
    },
    load_balancing: {
      // Requests wait while there is no instance. This outlasts a failed rollout with the default deadline.
      try_duration: '3m',
      try_interval: '250ms',
      retry_match: [
        { method: ['GET', 'HEAD'] },
        // Other methods wait only while no instance has been tried, so that nothing is done twice.
        { not: [matching('{http.reverse_proxy.upstream.hostport}', ':[0-9]+$')] },
      ],
    },
  }
}
