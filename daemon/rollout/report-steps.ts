import { isDeepStrictEqual } from 'node:util'
import type { SelfVitals } from '../../membership/index.ts'
import type { Digest, LayerState } from '../../protocol/index.ts'

// Every health report reaches every member, so a host gossips the result of a replacement and not its steps. Those who
// follow a rollout get the steps from the host itself.

const STEPS: ReadonlySet<LayerState> = new Set(['fetching', 'staged', 'waiting', 'draining', 'starting', 'verifying'])

/** Steps are reported once they have lasted this long for each member, so a whole group adds one message a second. */
const DELAY_PER_MEMBER_MS = 1_000
/** A fleet of up to this size can afford to report every step at once. */
const SMALL_FLEET = 3
const MAX_DELAY_MS = 5 * 60_000

export const stepDelayMs = (members: number): number =>
  Math.min(MAX_DELAY_MS, DELAY_PER_MEMBER_MS * Math.max(0, members - SMALL_FLEET))

/**
 * Whether two reports differ only in how far replacements have come. The steps of a failing layer are results, because
 * it counts against its app's budget, and so is the drain of a host that has handed over to its successor.
 * `incoming` are the images that need no announcement yet.
 */
export function differsOnlyInSteps(last: SelfVitals, next: SelfVitals, incoming: readonly Digest[]): boolean {
  const replaced = next.layers.filter(({ state, surges }) => STEPS.has(state) && !(surges && state === 'draining'))
  if (replaced.length === 0 && incoming.length === 0) return isDeepStrictEqual(last, next)
  const names = new Set(replaced.map(({ layer }) => layer))
  const hidden = new Set([...incoming, ...replaced.map(({ digest }) => digest)])
  const shown = (images: readonly Digest[]): Set<Digest> => new Set(images.filter(image => !hidden.has(image)))
  const resultsOf = ({ health, reason, layers, images, whole, ...rest }: SelfVitals): unknown => ({
    ...rest,
    failure: health === 'failing' ? reason : null,
    failing: layers.filter(layer => layer.health === 'failing').map(({ layer, state }) => [layer, state]),
    layers: layers.filter(({ layer }) => !names.has(layer)),
    images: shown(images),
    whole: shown(images.slice(0, whole)),
  })
  return isDeepStrictEqual(resultsOf(last), resultsOf(next))
}
