import { isDeepStrictEqual } from 'node:util'
import type { SelfReport } from '../../membership/index.ts'
import type { Digest, LayerState, LayerStatus } from '../../protocol/index.ts'

// Health reports are costly because each reaches every member. So a host gossips only the result of a layer's update,
// not the intermediate steps. Clients that follow a rollout get the steps directly from the host.

const STEPS: ReadonlySet<LayerState> = new Set(['fetching', 'staged', 'waiting', 'draining', 'starting', 'verifying'])
const REBOOT_STEPS: ReadonlySet<LayerState> = new Set(['draining', 'starting'])

/**
 * An intermediate update step, such as `fetching`, is gossiped only after a delay, which grows by this much per fleet
 * member. This limits a whole group to about one extra message a second.
 */
const DELAY_PER_MEMBER_MS = 1_000
/** The largest fleet in which each step of an update, such as fetching or draining, is gossiped without delay. */
const SMALL_FLEET = 3
export const MAX_DELAY_MS = 5 * 60_000

export const stepDelayMs = (members: number): number =>
  Math.min(MAX_DELAY_MS, DELAY_PER_MEMBER_MS * Math.max(0, members - SMALL_FLEET))

/** A host's pending updates, which its health report does not include. */
export interface Incoming {
  /** The layers that are due to switch images, including those that have not started fetching. */
  readonly layers: readonly string[]
  /** The layers that hold a permit. */
  readonly permitted: readonly string[]
  /**
   * The layers whose active rollout includes this host. Peers already expect the host to have these layers, even if it
   * has never reported them.
   */
  readonly expected: readonly string[]
  /** The images that layers are about to switch to, and that peers do not yet need to see in a health report. */
  readonly images: readonly Digest[]
}

/**
 * Whether two health reports differ only in the intermediate steps of layer updates. Returns false if:
 * - a layer without a permit starts failing, and so begins to count against its app's budget;
 * - a layer that was reported as failing changes state;
 * - a host drains to hand over to its successor or to reboot;
 * - a layer appears that is not in `incoming.expected`.
 */
export function differsOnlyInSteps(last: SelfReport, next: SelfReport, incoming: Incoming): boolean {
  const isInStep = ({ layer, state, surges, wholeHost }: LayerStatus): boolean =>
    state === 'running' || state === 'empty'
      ? incoming.layers.includes(layer)
      : STEPS.has(state) && !(surges && state === 'draining') && !(wholeHost && REBOOT_STEPS.has(state))
  const replaced = next.layers.filter(isInStep)
  if (replaced.length === 0 && incoming.images.length === 0) return isDeepStrictEqual(last, next)
  const names = new Set(replaced.map(({ layer }) => layer))
  const hidden = new Set([...incoming.images, ...replaced.map(({ digest }) => digest)])
  const shown = (images: readonly Digest[]): Set<Digest> => new Set(images.filter(image => !hidden.has(image)))
  const isCovered = (layer: string): boolean =>
    names.has(layer) &&
    incoming.permitted.includes(layer) &&
    !last.layers.some(each => each.layer === layer && each.health === 'failing')
  const failingIn = (layers: readonly LayerStatus[]): unknown[] =>
    layers
      .filter(({ layer, health }) => health === 'failing' && !isCovered(layer))
      .map(({ layer, state }) => [layer, state])
  const resultsOf = ({ health, reason, layers, images, whole, ...rest }: SelfReport): unknown => ({
    ...rest,
    failing: failingIn(layers),
    failure: failingIn(layers).length > 0 ? reason : null,
    layers: layers
      .filter(({ layer }) => !(names.has(layer) && incoming.expected.includes(layer)))
      .map(status => (names.has(status.layer) ? status.layer : status)),
    images: shown(images),
    whole: shown(images.slice(0, whole)),
  })
  return isDeepStrictEqual(resultsOf(last), resultsOf(next))
}
