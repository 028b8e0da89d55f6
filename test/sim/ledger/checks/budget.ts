import type { NodeId } from '../../../../protocol/index.ts'
import { DETECTION_MS } from '../member-view.ts'
import type { BudgetCheck, Host, World } from '../types.ts'

const failingSince = ({ layers }: Host): number => Math.min(...layers.map(layer => layer.failingSince))

function isKnownNotToServe({ now, schedule }: World, host: Host): boolean {
  if (host.member.state === 'left') return false
  if (host.alive) return now - failingSince(host) >= DETECTION_MS
  const downMs = now - host.member.since
  return downMs >= DETECTION_MS && downMs < schedule.churn!.listedMs
}

export function createBudgetCheck(world: () => World): BudgetCheck {
  const requests = new Map<string, readonly NodeId[]>()
  return {
    requested(host, at) {
      if (world().schedule.churn === undefined || Number.isFinite(failingSince(host))) return
      const others = world().all.filter(other => other !== host && isKnownNotToServe(world(), other))
      requests.set(
        `${host.node} ${at}`,
        others.map(({ node }) => node),
      )
    },
    committed(before, value) {
      const { schedule, watch } = world()
      for (const { node, token, since } of value.permits) {
        const known = token >= before.nextToken ? requests.get(`${node} ${since}`) : undefined
        if (known === undefined) continue
        const holders = value.permits.filter(permit => permit.token < token).map(permit => permit.node)
        const down = new Set([...holders, ...known.filter(other => !value.fenced.includes(other))])
        if (down.size >= schedule.k)
          watch.violations.push(`I9: a serving host got permit ${token} while ${down.size} others did not serve`)
      }
    },
  }
}
