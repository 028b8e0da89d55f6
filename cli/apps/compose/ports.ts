// Converts a Compose service's `ports` and `expose` keys.
import { settings } from '../../../protocol/index.ts'
import { hasMarker } from './credentials.ts'
import type { Field } from './field.ts'
import type { Image, Port } from './service.ts'

const SHORT = /^(?:(?:(.+):)?([^:]*):)?([^:/]*)(?:\/(.*))?$/s

export function formatPort({ address, published, target, protocol }: Port): string {
  const before = address === undefined ? (published === undefined ? [] : [published]) : [address, published ?? '']
  return [...before, target].join(':') + (protocol === undefined ? '' : `/${protocol}`)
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
