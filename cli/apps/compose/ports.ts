// Converts a Compose service's `ports` and `expose` keys.
import { settings } from '../../../protocol/index.ts'
import { hasMarker } from './credentials.ts'
import type { Field } from './field.ts'
import type { Image, Port, Service } from './service.ts'

const SHORT = /^(?:(?:(.+):)?([^:]*):)?([^:/]*)(?:\/(.*))?$/s

export function formatPort({ address, published, target, protocol }: Port): string {
  const before = address === undefined ? (published === undefined ? [] : [published]) : [address, published ?? '']
  return [...before, target].join(':') + (protocol === undefined ? '' : `/${protocol}`)
}

export const isLoopback = ({ address = '' }: Port): boolean => /^(127\.|\[::1\]$)/.test(address)
export const isOnAllAddresses = ({ address }: Port): boolean => [undefined, '0.0.0.0', '[::]'].includes(address)

/** Returns the host TCP port that maps to container port `inside`, or undefined if there is no fixed mapping. */
export function hostPortOf({ published, target, protocol }: Port, inside: number): number | undefined {
  const [first = 0, last = first] = target.split('-').map(Number)
  if (published === undefined || protocol !== undefined || inside < first || inside > last) return undefined
  return first === last && published.includes('-') ? undefined : Number.parseInt(published, 10) + inside - first
}

function portOf(item: Field): Port {
  const [address, published, target = '', protocol] = item.isText
    ? (SHORT.exec(item.text())?.slice(1) ?? [])
    : ['host_ip', 'published', 'target', 'protocol'].map(key => item.get(key)?.text())
  // Mark these keys as read, so that they are not reported as dropped. They only describe the port.
  if (!item.isText) for (const key of ['name', 'app_protocol', 'mode']) item.get(key)
  return {
    address: address?.replace(/^[^[].*:.*|^:.*/, '[$&]') || undefined,
    published: published === '0' ? undefined : published || undefined,
    target,
    protocol: protocol?.toLowerCase().replace(/^tcp$/, '') || undefined,
  }
}

export function readPorts(service: Field): Port[] {
  const ports = new Map<string, Port>()
  for (const item of service.get('ports')?.items() ?? []) {
    const port = portOf(item)
    const text = formatPort(port)
    const problem = hasMarker(text) ? 'it holds a credential' : settings.portProblem(text)
    if (problem !== undefined) item.drop(problem)
    else ports.set(text, port)
    if (problem === undefined && port.published === undefined)
      item.review(
        `no host port is set, so the host's port changes with every start; for a fixed port, write "${port.target}:${port.target}"`,
      )
  }
  return [...ports.values()]
}

/** Reports the `expose` entries that are still unpublished after the services were connected. */
export function dropUnusedExpose({ field, ports }: Service): void {
  for (const item of field.get('expose')?.items() ?? []) {
    const exposed = portOf(item)
    if (!ports.some(port => covers(port, exposed)))
      item.drop('no other service is known to use this port, so it is not published; if one does, add it to run.ports')
  }
}

function covers(outer: Port, inner: Port): boolean {
  const [first = 0, last = first] = outer.target.split('-').map(Number)
  const ends = inner.target.split('-').map(Number)
  return outer.protocol === inner.protocol && ends.every(end => end >= first && end <= last)
}

/** Infers the container's TCP ports from well-known images, the Compose file, or the image's EXPOSE. */
export function listeningPorts(service: Field, { software, facts }: Image, ports: readonly Port[]): number[] {
  const exposed = (service.get('expose')?.items() ?? []).map(item => item.text())
  const published = ports.map(({ target, protocol = 'tcp' }) => `${target}/${protocol}`)
  const numbers = (list: readonly string[]): number[] =>
    list.filter(port => /^\d+(\/tcp)?$/.test(port)).map(port => Number.parseInt(port, 10))
  const declared = numbers([...exposed, ...published])
  if (software !== undefined && (declared.length === 0 || declared.includes(software.port))) return [software.port]
  return [...new Set(declared.length > 0 ? declared : numbers(facts.ports))]
}
