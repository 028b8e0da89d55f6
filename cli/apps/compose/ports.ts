// Reads a service's `ports` and `expose`.
import type { Field } from './field.ts'
import { carryItems, type Service } from './service.ts'

function partsOf(item: Field): (string | undefined)[] {
  if (!item.isText) {
    // These only describe the port.
    item.ignore('name', 'app_protocol', 'mode')
    return ['host_ip', 'published', 'target', 'protocol'].map(key => item.get(key)?.text())
  }
  const [mapping = '', protocol] = item.text().split('/')
  const parts = mapping.split(':')
  return [parts.slice(0, -2).join(':'), parts.at(-2), parts.at(-1), protocol]
}

function portOf(item: Field): string {
  const [given, outside, target = '', protocol = ''] = partsOf(item)
  if (target === '') throw item.mistake('expected a port')
  const address = given?.includes(':') && !given.startsWith('[') ? `[${given}]` : given
  const published = outside === '0' ? '' : (outside ?? '')
  const before = address ? [address, published] : published ? [published] : []
  return [...before, target].join(':') + (/^(tcp)?$/i.test(protocol) ? '' : `/${protocol.toLowerCase()}`)
}

export function readPorts(service: Service): void {
  const ports = service.field.get('ports')
  // A container on the host's network has its ports there already, and Docker discards the mappings too.
  if (service.draft.get('run.networkMode') !== undefined) service.field.ignore('ports')
  else carryItems(service, ports, 'run.ports', portOf)
  // The services of a stack reach each other on any port.
  service.field.ignore('expose')
}

/** Lists the TCP ports that the Compose file says the container listens on. `expose` takes precedence. */
export function declaredPorts({ field }: Service): number[] {
  const numbers = (key: string, read: (item: Field) => string): number[] =>
    (field.get(key)?.items() ?? []).flatMap(item => {
      const [, port] = /(?:^|:)(\d+)(?:\/tcp)?$/.exec(item.attempt(read) ?? '') ?? []
      return port === undefined ? [] : Number(port)
    })
  const exposed = numbers('expose', item => item.text())
  return [...new Set(exposed.length > 0 ? exposed : numbers('ports', portOf))]
}
