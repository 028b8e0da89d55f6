import { FleetError } from '../errors.ts'

/** The parts of an HTTP request that say where it comes from. */
interface Request {
  readonly method?: string | undefined
  readonly headers: {
    readonly host?: string | undefined
    readonly origin?: string | undefined
    readonly 'sec-fetch-site'?: string | undefined
    readonly 'sec-fetch-mode'?: string | undefined
  }
}

const LOOPBACK = /^(localhost|127\.\d{1,3}\.\d{1,3}\.\d{1,3}|\[::1\])(:\d{1,5})?$/

/** The scheme of a listener, and the host names that it accepts. */
export interface HostRule {
  readonly scheme: 'http' | 'https'
  /** True for a non-loopback name, without port, that is allowed in the `Host` header. */
  names(host: string): boolean
}
const ON_LOOPBACK: HostRule = { scheme: 'http', names: () => false }

/**
 * Throws `unauthorized` for a browser request made by another site's page. It checks `Host` to detect DNS rebinding,
 * `Origin` to detect cross-site posts and fetches, and `Sec-Fetch-Site` (W3C Fetch Metadata) to detect embedded scripts
 * and images. Non-browser clients send neither `Origin` nor `Sec-Fetch-Site`. Following a link is allowed, because the
 * linking page cannot read the response.
 */
export function assertNotFromAPage(request: Request, { scheme, names }: HostRule = ON_LOOPBACK): void {
  const { host = '', origin, 'sec-fetch-site': site, 'sec-fetch-mode': mode } = request.headers
  if (!LOOPBACK.test(host) && !names(host.replace(/:\d*$/, ''))) {
    throw new FleetError(
      'unauthorized',
      `requests for host ${JSON.stringify(host.slice(0, 80))} are not allowed; use localhost, 127.0.0.1 or [::1]${scheme === 'https' ? ', an IP address, or a name in the certificate' : ''}`,
    )
  }
  if (origin !== undefined && origin !== `${scheme}://${host}`) {
    throw new FleetError(
      'unauthorized',
      `cross-origin requests from ${JSON.stringify(origin.slice(0, 80))} are not allowed`,
    )
  }
  const followed = mode === 'navigate' && request.method === 'GET'
  if (site !== undefined && site !== 'same-origin' && site !== 'none' && !followed)
    throw new FleetError('unauthorized', 'cross-site requests are not allowed')
}

export function isLoopback(host: string): boolean {
  return LOOPBACK.test(host)
}
