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

/** Validates the signatures on an image, and decides which signature to store. */
export interface Endorsements {
  counts(image: Digest, endorsement: Uint8Array): boolean
  /** Stores a valid signature for an image. One made with a deployer key never replaces an existing valid signature. */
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
      // Checking that a deployer may sign this image needs the manifest. Until it arrives, accept any current or former
      // deployer. The full check runs before the signature is stored.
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
