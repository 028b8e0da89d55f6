import type { AppHost, AppView, MemberView } from '../../../../protocol/index.ts'
import { runsNothing } from '../../../../protocol/rollouts/system.ts'
import { CHANGING, type Fleet } from './fleet.ts'

type Layer = MemberView['layers'][number]

/** The health states of a layer on one host, in the order in which health bars show them. */
const LAYER_HEALTHS = [
  'healthy',
  'completed',
  'other',
  'changing',
  'failing',
  'down',
  'unknown',
  'stopped',
  'empty',
] as const
export type LayerHealth = (typeof LAYER_HEALTHS)[number]

export interface Part {
  readonly kind: 'ok' | 'busy' | 'bad' | 'unsure' | 'rest'
  readonly count: number
  readonly word: string
}

/** The colour and label of each health state. Green (`ok`) means that a program passes its checks or has completed. */
export const HEALTH_STYLES: Readonly<Record<LayerHealth, Omit<Part, 'count'>>> = {
  healthy: { kind: 'ok', word: 'healthy' },
  completed: { kind: 'ok', word: 'completed' },
  other: { kind: 'busy', word: 'on another image' },
  changing: { kind: 'busy', word: 'being replaced' },
  failing: { kind: 'bad', word: 'failing' },
  down: { kind: 'bad', word: 'unreachable' },
  unknown: { kind: 'unsure', word: 'health unknown' },
  stopped: { kind: 'unsure', word: 'stopped' },
  empty: { kind: 'unsure', word: 'not installed' },
}

export function layerHealthOf(member: MemberView, layer: Layer | undefined): LayerHealth {
  if (member.status === 'failed' || member.status === 'overdue') return 'down'
  // Ignore the last health report of a host that is not responding or is drained, because it may be out of date.
  if (member.status !== 'alive' || member.drained !== null) return 'unknown'
  if (layer === undefined) return 'empty'
  if (CHANGING.includes(layer.state)) return 'changing'
  if (runsNothing(layer)) return 'empty'
  // Fall back to the member's overall health, because an older daemon does not report health per layer.
  const health = layer.health ?? member.health
  if (health === 'failing' || (layer.health === undefined && layer.state === 'failed')) return 'failing'
  if (health !== 'passing') return 'unknown'
  return layer.completed === undefined ? 'healthy' : layer.completed === 'stopped' ? 'stopped' : 'completed'
}

/** Returns the health to show for a host that does not run the target image, which is never green. */
export const offTarget = (health: LayerHealth): LayerHealth => (HEALTH_STYLES[health].kind === 'ok' ? 'other' : health)

export const isUnhealthy = (health: LayerHealth): boolean => health === 'failing' || health === 'down'

/** Counts hosts by health state, as segments of a bar that represents `total` hosts. */
export function healthParts(healths: readonly LayerHealth[], total: number = healths.length): Part[] {
  return [
    ...LAYER_HEALTHS.map(health => ({
      ...HEALTH_STYLES[health],
      count: healths.filter(each => each === health).length,
    })),
    { kind: 'rest' as const, count: total - healths.length, word: 'not running this image' },
  ].filter(({ count }) => count > 0)
}

interface Running {
  readonly digest: string | null
  readonly layer?: string
  readonly group?: string
}

/** Returns the health of each member that runs an image, keyed by node id. */
export function healthsOn(fleet: Fleet, { digest, layer, group }: Running): Map<string, LayerHealth> {
  const found = new Map<string, LayerHealth>()
  for (const member of fleet.members.values()) {
    if (member.status === 'left' || member.group !== (group ?? member.group)) continue
    const running = member.layers.find(each => each.digest === digest && each.layer === (layer ?? each.layer))
    if (running !== undefined) found.set(member.id, layerHealthOf(member, running))
  }
  return found
}

/** Returns an app's health on one host. A healthy host that does not run the target image counts as `other`. */
export function appHealthOf(fleet: Fleet, { app, target }: AppView, { node, lastSeen }: AppHost): LayerHealth {
  const member = fleet.members.get(node)
  // A device stays listed as alive for minutes after it has stopped answering.
  if (member === undefined || (member.status === 'alive' && lastSeen !== undefined)) return 'unknown'
  const layer = member.layers.find(each => each.layer === app)
  const health = layerHealthOf(member, layer)
  return target !== null && layer?.digest !== target.digest ? offTarget(health) : health
}
