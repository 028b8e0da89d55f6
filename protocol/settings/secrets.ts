// How a release uses its secrets, beyond getting each as a variable. An older fleetd refuses a release with these keys.
import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { digest, recordOf } from '../statements/fields.ts'
import { secretName } from '../statements/secret.ts'

export const secretNames = z.array(secretName).max(LIMITS.releaseSecrets)

export const secretFields = {
  /** The stack's secrets that are mere settings, which logs show. */
  unredacted: secretNames.optional(),
  /** The secrets that become variables. By default all do. Always set if the release has a secret of its stack. */
  secretVariables: secretNames.optional(),
  /** The secrets that replace `${secret:NAME}` outside `envTemplates`. Any other such text is literal. */
  secretReferences: secretNames.optional(),
  /** The versions that do not fit in the release's `secrets`. */
  moreSecrets: recordOf(secretName, digest, LIMITS.releaseSecrets - LIMITS.listedSecrets).optional(),
}

export const SECRET_REFERENCE = /\$\{secret:([A-Za-z_]\w*)\}/g

export const secretsReferencedIn = (text: string): string[] =>
  [...text.matchAll(SECRET_REFERENCE)].map(([, name]) => name!)
