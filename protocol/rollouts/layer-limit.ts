// How many layers and services a host may have. An older fleetd sees only the first 16 of each, and as a voter it would
// misjudge where apps run and what a reboot takes down. Any member can become a voter of any group, so the old limit
// holds while the fleet has an older one.
import { isKnownToLack } from '../capabilities.ts'
import { LIMITS } from '../limits.ts'

interface Member {
  readonly name: string
  readonly status: string
  readonly features?: readonly string[] | undefined
}

export interface LayerLimit {
  readonly count: number
  /** Says why the limit is low, in brackets after a space. Otherwise empty. */
  readonly note: string
}

export function layerLimitIn(members: readonly Member[]): LayerLimit {
  const old = members.find(each => each.status !== 'left' && isKnownToLack(each, 'deploysStacks'))
  return old === undefined
    ? { count: LIMITS.layers, note: '' }
    : { count: LIMITS.listedLayers, note: ` (${LIMITS.layers} once fleetd is upgraded on ${old.name})` }
}

/** Returns a test for whether a member may become a voter of a group, given how many layers its hosts have. */
export function mayVoteOnLayers(
  members: readonly (Member & { readonly group: string; readonly layers: readonly unknown[] })[],
  group: string,
): (member: Member) => boolean {
  const isCrowded = members.some(each => each.group === group && each.layers.length > LIMITS.listedLayers)
  return member => !isCrowded || !isKnownToLack(member, 'deploysStacks')
}

export const maximumOfLayers = ({ count, note }: LayerLimit): string => `the maximum of ${count} layers${note}`

/** For a message that does not know the group's members. */
export const MAXIMUM_OF_LAYERS = `the maximum of ${LIMITS.layers} layers (${LIMITS.listedLayers} in a fleet with fleetd 0.3 or older)`
