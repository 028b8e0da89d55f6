import type { MemberSnapshot } from '../../membership/index.ts'
import { type Digest, isReachable, type MissingImage, type NodeId } from '../../protocol/index.ts'

const MAX_NAMED = 3

export type Holder = Pick<MemberSnapshot, 'id' | 'name' | 'status' | 'whole'>

export interface HoldersInit {
  readonly self: NodeId
  readonly members: () => readonly Holder[]
  /** Whether this node has all chunks of the image. */
  readonly isWhole: (image: Digest) => boolean
  /** The members with a complete replica of the image, including those whose health report has no room to list it. */
  readonly replicas: (image: Digest) => readonly NodeId[]
  /**
   * The neighbours that recently announced the image. They may have removed it since, so they do not count as copies.
   */
  readonly hinted: (image: Digest) => readonly NodeId[]
}

/** Finds the members that have a complete copy of an image. */
export interface Holders {
  live(image: Digest): readonly Holder[]
  /** Describes an unavailable image and its unreachable holders. Returns undefined if a live member has the image. */
  missing(image: Digest, label: string | null): MissingImage | undefined
}

export function createHolders({ self, members, isWhole, replicas, hinted }: HoldersInit): Holders {
  const all = (image: Digest, holders: readonly NodeId[]): Holder[] =>
    members().filter(({ id, whole }) => (id === self ? isWhole(image) : whole.includes(image) || holders.includes(id)))
  return {
    live: image => all(image, replicas(image)).filter(isReachable),
    missing(image, label) {
      const holders = all(image, [...replicas(image), ...hinted(image)])
      if (holders.some(isReachable)) return undefined
      const named = holders.slice(0, MAX_NAMED).map(({ name, status }) => ({ name, status }))
      return { image: label ?? image.slice(0, 12), holders: named }
    },
  }
}
