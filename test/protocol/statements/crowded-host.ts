import { type Address, FEATURES, type HealthReport, type NodeRecord, sha256 } from '../../../protocol/index.ts'
import { at, fleet, node } from '../fleet.ts'

const hashOf = (text: string) => sha256(Buffer.from(text))

/** What a host with many apps signs. The names are of the usual length, and compress worse than real ones. */
export function crowdedHost(count: number) {
  const site = fleet()
  const { key, id, certificate } = node(site)
  const apps = Array.from({ length: count }, (_, index) => {
    const name = `s${hashOf(`name ${index}`).slice(0, 14)}`
    const prefix = `10.52.${(37 * Math.floor(index / 15)) % 256}`
    const first = 16 * ((index % 15) + 1)
    return { index, name, subnet: `${prefix}.${first}`, address: `${prefix}.${first + 2}` }
  })
  const head = { node: id, epoch: 1, seq: 1 }
  const record: NodeRecord = {
    ...head,
    presence: 'here',
    name: 'web1',
    addresses: [1, 2, 3, 4].map(host => `/ip4/192.0.2.${host}/tcp/7946` as Address),
    class: 'cloud',
    zone: 'a',
    group: 'web',
    tags: {},
    version: '0.4.0',
    features: [...FEATURES],
    certificate: new Uint8Array(certificate),
    services: apps.map(({ name, index, address }) => ({ name, port: 3000 + index, protocol: 'tcp', address })),
    network: {
      key: `${'A'.repeat(43)}=`,
      port: 7947,
      blocks: ['10.52.0.0'],
      apps: apps.map(({ name, subnet, address }) => ({
        stack: 'sentry',
        name,
        subnet,
        address,
        isHealthy: true,
        services: [{ name, isHealthy: true }],
      })),
    },
  }
  const report: HealthReport = {
    ...head,
    health: 'passing',
    reason: '',
    layers: apps.map(({ name, index }) => ({
      layer: `sentry-${name}`,
      digest: hashOf(name),
      version: `sentry-${name}:20300101-${100_000 + 7 * index}`,
      state: 'running',
      progress: 1,
      health: 'passing',
      data: { since: at(7_919 * index) },
    })),
    images: apps.slice(0, 16).map(({ name }) => hashOf(name)),
    whole: 16,
    taint: [],
    services: apps.map(({ name }) => ({ name, health: 'passing', weight: 100 })),
  }
  return { id: site.id, key, record, report }
}
