import type { MemberSnapshot } from '../../membership/index.ts'
import { type Digest, NO_HOLDER, type NodeId } from '../../protocol/index.ts'

const MAX_NAMED = 3

export type Holder = Pick<MemberSnapshot, 'id' | 'name' | 'status' | 'whole'>

export interface HoldersInit {
  readonly self: NodeId
  readonly members: () => readonly Holder[]
  /** Whether this node has all chunks of the image. */
  readonly isWhole: (image: Digest) => boolean
  /** The members with a complete replica. They may keep more images than their health report lists. */
  readonly replicas: (image: Digest) => readonly NodeId[]
}

/** Who has the whole of an image. */
export interface Holders {
  live(image: Digest): readonly Holder[]
  /** Says that no live member has the image, who had it, and what to do. Undefined while one has it. */
  whyMissing(image: Digest, label: string | null): string | undefined
}

export const isLive = ({ status }: Pick<Holder, 'status'>): boolean => status === 'alive' || status === 'suspect'

export function createHolders({ self, members, isWhole, replicas }: HoldersInit): Holders {
  const all = (image: Digest): Holder[] => {
    const holders = replicas(image)
    return members().filter(({ id, whole }) =>
      id === self ? isWhole(image) : whole.includes(image) || holders.includes(id),
    )
  }
  return {
    live: image => all(image).filter(isLive),
    whyMissing(image, label) {
      const holders = all(image)
      if (holders.some(isLive)) return undefined
      const what = `${NO_HOLDER} ${label ?? image.slice(0, 12)}`
      const remedy = 'build or import the same image on any member'
      if (holders.length === 0) return `${what}: ${remedy}`
      const named = holders.slice(0, MAX_NAMED)
      const gone = named.map(({ name, status }) => `${name} (${status})`).join(', ')
      return `${what}, last held by ${gone}: start fleetd on ${named.map(({ name }) => name).join(' or ')}, or ${remedy}`
    },
  }
}
