// What the web page expects of its server, which is a daemon or `fleetctl ui`. The page's bundle includes this file, so
// it imports no schemas.
import type { RouteName } from './routes.ts'

const FILES: Readonly<Record<string, { readonly file: string; readonly type: string }>> = {
  '/': { file: 'index.html', type: 'text/html; charset=utf-8' },
  '/page.js': { file: 'page.js', type: 'text/javascript; charset=utf-8' },
  '/page.css': { file: 'page.css', type: 'text/css; charset=utf-8' },
  '/icon.svg': { file: 'icon.svg', type: 'image/svg+xml' },
}

/** Returns the file of the built page that a request asks for, if any. */
export const pageFileOf = (method: string | undefined, path: string): (typeof FILES)[string] | undefined =>
  (method === 'GET' || method === 'HEAD') && Object.hasOwn(FILES, path) ? FILES[path] : undefined

/** Headers for every response. They stop the page from using other origins' resources or being embedded. */
export const PAGE_HEADERS = {
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  'cross-origin-opener-policy': 'same-origin',
  'cross-origin-resource-policy': 'same-origin',
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
} as const

/** The API routes that the page's server forwards. The daemon's log is deliberately not among them. */
export const PAGE_ROUTES = [
  'GET /v1/info',
  'GET /v1/members',
  'GET /v1/members/watch',
  'GET /v1/rtt',
  'GET /v1/events',
  'GET /v1/audit',
  'GET /v1/why/:node',
  'GET /v1/audit/verify',
  'GET /v1/logs/:group/:app',
  'GET /v1/images',
  'GET /v1/images/:ref',
  'GET /v1/images/:ref/peers',
  'GET /v1/apps',
  'GET /v1/manifests/:digest',
  'GET /v1/jobs/:group/:app',
  'GET /v1/data/:group',
  'GET /v1/usage',
  'GET /v1/alerts',
  'GET /v1/rollouts',
  'GET /v1/rollouts/:group',
  'GET /v1/rollouts/:group/watch',
  'GET /v1/rollouts/:group/history',
  'GET /v1/rollouts/:group/hosts',
  'GET /v1/rollouts/:group/explain/:node',
  'GET /v1/ledger/:group',
  'GET /v1/voters',
  'GET /v1/divergence',
  'GET /v1/hotfixes',
  'GET /v1/drift',
  'GET /v1/evidence',
  'GET /v1/promises',
  'POST /v1/rollouts',
  'POST /v1/orders',
  'POST /v1/policy',
] as const satisfies readonly RouteName[]
export type PageRoute = (typeof PAGE_ROUTES)[number]

/** Matches one path parameter. It excludes any character that a router might read as a segment separator. */
const SEGMENT = '[A-Za-z0-9._:-]+'

/** Finds the forwarded route for a request's method and target. The target must need no normalizing. */
export function pageRouteOf(
  method: string | undefined,
  target: string,
): { readonly name: PageRoute; readonly params: Readonly<Record<string, string>> } | undefined {
  const { pathname } = new URL(target, 'http://localhost')
  if (target.split('?')[0] !== pathname) return undefined
  for (const name of PAGE_ROUTES) {
    const match = new RegExp(`^${name.replaceAll(/:(\w+)/g, `(?<$1>${SEGMENT})`)}$`).exec(`${method} ${pathname}`)
    if (match !== null) return { name, params: { ...match.groups } }
  }
  return undefined
}

/** The endpoint that tells the page what its user may see and do. */
export const ACCESS_PATH = '/access.json'
export interface AccessView {
  /** Explains why details are hidden from this user and how to get access. Null if the user has full access. */
  readonly restriction: string | null
  /** Set by `fleetctl ui`, which has the endpoints of page-actions.ts. */
  readonly hasActions?: true
}
