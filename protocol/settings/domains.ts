// The domains of an app, and the settings of the ingress that serves them.
import * as z from 'zod'
import { serviceName } from '../statements/member.ts'
import { secretName } from '../statements/secret.ts'
import { text } from './text.ts'
import { expand } from './variables.ts'

/** The secret from which a group's ACME account, private authority and certificate encryption are derived. */
export const INGRESS_SECRET = 'INGRESS_KEY'
export const INGRESS_HEALTH_PATH = '/.well-known/ingress-health'
export const MAX_PATH_SEGMENTS = 4
export const MAX_DOMAINS = 64
/** DNS allows 253 characters, but a name also has to fit in a file name. */
const MAX_NAME = 250
const LABEL = /^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/
/** Names that no public certificate authority signs. */
const PRIVATE_NAME = /(^[^.]+|\.(internal|intranet|private|local|localhost|lan|home|home\.arpa|corp|test|fleet))$/

/** Converts a name to lower-case ASCII, as a browser does. Leaves it unchanged if it is more than a host name. */
function asciiName(given: string): string {
  const name = given.trim().replace(/\.$/, '')
  return /^[^\s/:@?#%\\]+$/.test(name) && URL.canParse(`https://${name}`) ? new URL(`https://${name}`).hostname : name
}

function nameProblem(name: string): string | undefined {
  if (name.includes('*')) return 'wildcards are not supported; list each name'
  if (/^[\d.]+$|^\[|:.*:/.test(name)) return 'expected a domain name, not an IP address'
  if (/:\d*$/.test(name)) return 'expected a domain without a port; the port is that of the service in run.services'
  if (/[\s,]/.test(name)) return 'expected one domain in each item of the list'
  if (name.length > MAX_NAME) return `expected a domain of at most ${MAX_NAME} characters`
  return name.split('.').every(label => LABEL.test(label))
    ? undefined
    : 'expected a domain such as shop.example.com, with letters, digits and dashes between the dots'
}

function pathProblem(path: string): string | undefined {
  const segments = path.split('/').slice(1)
  if (segments.length > MAX_PATH_SEGMENTS) return `expected a path of at most ${MAX_PATH_SEGMENTS} segments`
  return segments.every(segment => /^(?!\.+$)[\w.~-]{1,100}$/.test(segment))
    ? undefined
    : 'expected a path such as /api, with letters, digits and ". _ ~ -" between the slashes; it also covers the paths below it'
}

const domainFields = z.strictObject({
  name: z.string().max(1024),
  path: z.string().max(1024).optional(),
  service: serviceName.optional(),
  /** `private` for the group's own authority, or else the secret that holds a certificate and its key. */
  certificate: secretName.optional(),
})

export interface Domain extends z.infer<typeof domainFields> {
  /** Empty for the whole domain. Otherwise it begins with a slash, and does not end with one. */
  path: string
}

function normalized(given: string | z.infer<typeof domainFields>, context: z.RefinementCtx): Domain {
  const domain = typeof given === 'string' ? { name: given } : given
  const [, host = '', inName = ''] = /^(?:https?:\/\/)?([^/]*)(.*)$/is.exec(domain.name.trim())!
  const name = asciiName(host)
  const path = `${inName}/${domain.path ?? ''}`.replaceAll(/\/+/g, '/').replace(/\/\*?\/?$/, '')
  const message = nameProblem(name) ?? pathProblem(path)
  if (message !== undefined) context.addIssue({ code: 'custom', message })
  return { ...(PRIVATE_NAME.test(name) && { certificate: 'private' }), ...domain, name, path }
}

const domainSchema = z
  .union([z.string().max(1024), domainFields], {
    error: 'expected a domain such as shop.example.com, or the keys name, path, service and certificate',
  })
  .transform(normalized)

const listenPort = z.number().int().min(1).max(65_535)
const isAddress = (template: string): boolean =>
  z.union([z.ipv4(), z.ipv6()]).safeParse(expand(template, () => '127.0.0.1')).success

export const ingressSchema = z.strictObject({
  httpPort: listenPort.default(80),
  httpsPort: listenPort.default(443),
  bind: text.refine(isAddress, 'expected an IP address or ${FLEET_ADDRESS}').optional(),
  dns: z
    .string()
    .regex(/^([\d.]+|\[[\da-f:]+\]):\d{1,5}$/i, 'expected an IP address and a port, such as 127.0.0.1:8600')
    .optional(),
  acme: z
    .strictObject({
      directory: z
        .url({ protocol: /^https$/, error: 'expected an https:// URL' })
        .default('https://acme-v02.api.letsencrypt.org/directory'),
      email: z.email().optional(),
      ca: text.includes('-----BEGIN CERTIFICATE-----', 'expected a certificate in PEM form').optional(),
    })
    .prefault({}),
})
export type IngressSettings = z.infer<typeof ingressSchema>

export const domainsFields = {
  domains: z.array(domainSchema).max(MAX_DOMAINS).optional(),
  /** Makes the app its group's ingress. Its host then keeps Caddy's configuration in FLEET_INGRESS. */
  ingress: ingressSchema.optional(),
}

type Services = Readonly<Record<string, { readonly protocol?: string | undefined }>>

/** Lists the services that a domain could lead to. A valid domain has exactly one. */
export const servicesFor = ({ service }: Domain, services: Services): string[] =>
  Object.keys(services).filter(name => name === (service ?? name) && services[name]!.protocol !== 'udp')

export const domainText = ({ name, path }: Pick<Domain, 'name' | 'path'>): string => name + path
