import { arch, availableParallelism, platform } from 'node:os'
import type { Members } from '../../cluster/members/index.ts'
import type { ServerDeps } from '../deps.ts'
import type { SerfBackend } from './backend.ts'

/** Maps Node.js architecture names to Go's, where they differ. */
const GO_ARCH: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386', ppc64: 'ppc64le' }

/** The output of `serf info`, with every key that a Serf agent has. */
export function statsOf(
  { node, cluster }: ServerDeps,
  eventHandlers: readonly string[],
): ReturnType<SerfBackend['stats']> {
  return {
    agent: { name: node.config.name },
    runtime: {
      os: platform(),
      arch: GO_ARCH[arch()] ?? arch(),
      version: `node ${process.version}`,
      cpu_count: String(availableParallelism()),
      // Serf reports Go runtime statistics here. Use the closest equivalents: one JavaScript thread, and the number of
      // active sockets, timers and requests.
      max_procs: '1',
      goroutines: String(process.getActiveResourcesInfo().length),
    },
    serf: {
      ...counts(cluster.members()),
      member_time: String(node.dataDir.epoch),
      // Add 1, because Serf reports the Lamport time of the next event or query.
      event_time: String((cluster.events()?.ltime() ?? 0) + 1),
      query_time: String(cluster.queries.ltime() + 1),
      // fleetd has no broadcast queues: messages go straight to the connections.
      intent_queue: '0',
      event_queue: '0',
      query_queue: '0',
      encrypted: 'true',
    },
    tags: { ...(cluster.members()?.record().tags ?? node.labels().tags) },
    event_handlers: Object.fromEntries(eventHandlers.flatMap(handlerEntries)),
  }
}

function counts(members: Members | undefined): Record<string, string> {
  const { failed, left, healthScore, coordinateResets } = members?.stats() ?? EMPTY_STATS
  return {
    members: String(members?.members().length ?? 0),
    failed: String(failed),
    left: String(left),
    health_score: String(healthScore),
    coordinate_resets: String(coordinateResets),
  }
}
const EMPTY_STATS = { failed: 0, left: 0, healthScore: 0, coordinateResets: 0 }

/** Splits a handler into one entry per filter, as Serf's agent lists them: `user:deploy = ./deploy.sh`. */
function handlerEntries(spec: string): [filter: string, script: string][] {
  const equals = spec.indexOf('=')
  const filters = equals <= 0 ? ['*'] : spec.slice(0, equals).split(',')
  return filters.map(filter => [filter.includes(':') ? filter : `${filter}:`, spec.slice(equals + 1)])
}
