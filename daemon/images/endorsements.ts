import {
  type Authority,
  type Digest,
  ENDORSEMENT,
  isDeployerOf,
  isPublisher,
  open,
  wasEverDeployer,
} from '../../protocol/index.ts'
import type { ImageStore } from '../../rollout/index.ts'

/** Decides which signatures on an image count, and which of them is stored. */
export interface Endorsements {
  counts(image: Digest, endorsement: Uint8Array): boolean
  /** Stores one that counts. A deployer's never replaces another that counts. */
  save(image: Digest, endorsement: Uint8Array): Promise<void>
}

export function createEndorsements(
  store: Pick<ImageStore, 'image' | 'endorse'>,
  authority: () => Authority,
): Endorsements {
  function roleOf(image: Digest, endorsement: Uint8Array | undefined): 'publisher' | 'deployer' | undefined {
    if (endorsement === undefined) return undefined
    try {
      const current = authority()
      const statement = open(ENDORSEMENT, current.fleet, endorsement)
      if (statement.body.image !== image) return undefined
      if (isPublisher(current, statement)) return 'publisher'
      // A peer's image is checked twice: before its manifest is stored, and again before its endorsement is.
      const manifest = store.image(image)?.manifest
      const { signers } = statement
      const isDeployer =
        manifest === undefined ? wasEverDeployer(current, signers) : isDeployerOf(current, signers, manifest)
      return isDeployer ? 'deployer' : undefined
    } catch {
      return undefined
    }
  }
  return {
    counts: (image, endorsement) => roleOf(image, endorsement) !== undefined,
    async save(image, endorsement) {
      const isSigned = roleOf(image, store.image(image)?.endorsement) !== undefined
      if (!isSigned || roleOf(image, endorsement) === 'publisher') await store.endorse(image, endorsement)
    },
  }
}
