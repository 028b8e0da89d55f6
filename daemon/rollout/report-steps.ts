import { isDeepStrictEqual } from 'node:util'
import type { SelfVitals } from '../../membership/index.ts'
import type { Digest, LayerState, LayerStatus } from '../../protocol/index.ts'

// Every health report reaches every member, so a host gossips the result of a replacement and not its steps. Those who
// follow a rollout get the steps from the host itself.

const STEPS: ReadonlySet<LayerState> = new Set(['fetching', 'staged', 'waiting', 'draining', 'starting', 'verifying'])
const REBOOT_STEPS: ReadonlySet<LayerState> = new Set(['draining', 'starting'])

/** Steps are reported once they have lasted this long for each member, so a whole group adds one message a second. */
const DELAY_PER_MEMBER_MS = 1_000
/** A fleet of up to this size can afford to report every step at once. */
const SMALL_FLEET = 3
export const MAX_DELAY_MS = 5 * 60_000

export const stepDelayMs = (members: number): number =>
  Math.min(MAX_DELAY_MS, DELAY_PER_MEMBER_MS * Math.max(0, members - SMALL_FLEET))

/** What a host is moving to, which its report does not say. */
export interface Incoming {
  /** The layers that have another image to run, including those that only wait to fetch it. */
  readonly layers: readonly string[]
  /** The layers that hold a permit. */
  readonly permitted: readonly string[]
  /** The layers that members expect here even if they are new, because a running rollout names this host. */
  readonly expected: readonly string[]
  /** The images that need no announcement yet. */
  readonly images: readonly Digest[]
}

/**
 * Whether two reports differ only in how far replacements have come. A layer that fails is a result, because it counts
 * against its app's budget, unless its permit does so already. So is every step of a layer that was reported as failing,
 * and the drain of a host that has handed over to its successor or is about to reboot. A new layer is a result too,
 * unless it is expected.
 */
export function differsOnlyInSteps(last: SelfVitals, next: SelfVitals, incoming: Incoming): boolean {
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
  const resultsOf = ({ health, reason, layers, images, whole, ...rest }: SelfVitals): unknown => ({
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
