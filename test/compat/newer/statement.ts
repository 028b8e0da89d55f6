import type { HealthReport } from '../../../protocol/statements/member.ts'
import { sign as signAsToday } from '../../../protocol/statements/statement.ts'

export * from '../../../protocol/statements/statement.ts'

function newerBody(domain: string, body: object): object {
  if (domain === 'fleetd/record/1')
    return { ...body, class: 'edge', rack: 'r7', services: [{ name: 'feed', port: 443, protocol: 'quic' }] }
  if (domain !== 'fleetd/vitals/1') return { ...body, trace: 'newer' }
  return {
    ...body,
    load: 0.5,
    layers: (body as HealthReport).layers.map(layer => ({
      ...layer,
      ...(layer.state === 'running' ? { state: 'serving', health: 'thriving' } : {}),
    })),
    promises: [{ name: 'backup', state: 'overdue', reason: '' }],
  }
}

/**
 * Simulates a newer protocol/statements/statement.ts that adds unknown fields and enum values to every statement that it signs.
 */
export const sign: typeof signAsToday = (kind, fleet, clock, body, keys) => ({
  ...signAsToday(kind, fleet, clock, newerBody(kind.domain, body as object) as typeof body, keys),
  body,
})
