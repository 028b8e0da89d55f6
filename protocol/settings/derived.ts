// Settings that fleetctl adds when it makes a release out of a deployed one. An older fleetd refuses such a release.
import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { digest, publicKey } from '../statements/fields.ts'

export const derivedFields = {
  /** Set by `fleetctl stop`: hosts install the release, but start nothing. It names the release that was stopped. */
  stopped: z.strictObject({ image: digest, version: z.string().max(LIMITS.name) }).optional(),
  /** The deployer keys that chose the program and its settings. Their limits hold although a publisher has signed. */
  deployers: z.array(publicKey).max(16).optional(),
}
