import * as z from 'zod'
import type { FleetId } from '../identity/ids.ts'
import { storedVersion } from '../input/names.ts'

/**
 * A JSON field that holds a signed document of at most `max` bytes, encoded as unpadded base64url. Parsing returns the
 * decoded bytes.
 */
export const document = (max: number) =>
  z
    .string()
    .max(Math.ceil((max * 4) / 3), `may be at most ${max} bytes`)
    .regex(/^[A-Za-z0-9_-]+$/, 'expected base64url')
    .transform(text => new Uint8Array(Buffer.from(text, 'base64url')))

export const toDocument = (bytes: Uint8Array): string => Buffer.from(bytes).toString('base64url')

/** A body that holds one signed statement. */
export const statementOf = (max: number) => z.strictObject({ statement: document(max) })

/** An image reference: `name:version`, a digest, or a digest prefix. */
export const imageRef = z
  .string()
  .overwrite(storedVersion)
  .regex(/^[A-Za-z0-9._:/-]{1,257}$/, 'expected name:version or a digest')

/** A node reference: a name, an id, or a prefix of either. */
export const nodeRef = z.string().regex(/^[A-Za-z0-9._-]{1,128}$/, 'expected the name or the id of a node')

/** A read-only array. */
export const list = <T extends z.ZodType>(item: T) => z.array(item).readonly()

export const fleetId = z
  .string()
  .regex(/^[0-9a-f]{64}$/, 'expected a fleet id')
  .transform(text => text as FleetId)
