import { ROUTES } from '../../../protocol/api/routes.ts'
import type { Route } from '../../../protocol/index.ts'
import { code, fence, page, table } from '../markdown.ts'

const FORMATS = `\
\`GET /v1/openapi.json\` describes each request and response. Errors are problem documents (RFC 9457), and streams are
Server-Sent Events. The daemon also serves \`/healthz\`, \`/readyz\` and \`/metrics\`.`

const responseOf = ({ events, download }: Route): string =>
  events !== undefined ? 'stream' : download ? 'bytes' : 'JSON'

export function routesPage(): string {
  const rows = Object.entries<Route>(ROUTES).map(([name, route]) => [code(name), route.summary, responseOf(route)])
  return page('API routes', [
    'The daemon serves HTTP and JSON on the addresses of its [`api` setting](fleetd-yaml.md#servers-and-logging).',
    fence('sh', 'curl --unix-socket /var/lib/fleetd/fleetd.sock http://localhost/v1/members'),
    FORMATS,
    table(['Route', 'Description', 'Response'], rows),
  ])
}
