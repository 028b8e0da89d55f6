import * as z from 'zod'
import type { StatementKind } from '../statement.ts'
import { digest, label, nodeId } from './fields.ts'

/** A leaving node passes on its seat as the first voter of groups that do not exist yet. */
const handoverSchema = z.object({
  /** The handover that gave the seat to the signer. Null for the founder's. */
  previous: digest.nullable(),
  heir: nodeId,
  /** The groups whose ledgers the signer may have begun. They change their voters in the usual way. */
  except: z.array(label).max(4096),
})
export type Handover = z.infer<typeof handoverSchema>

export const HANDOVER: StatementKind<Handover> = {
  domain: 'fleetd/handover/1',
  schema: handoverSchema,
  maxBytes: 128 * 1024,
}
