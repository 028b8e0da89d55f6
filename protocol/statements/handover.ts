import * as z from 'zod'
import { digest, label, nodeId } from './fields.ts'
import type { StatementKind } from './statement.ts'

/** A statement in which a leaving node names its successor as the first voter for groups created in the future. */
const handoverSchema = z.object({
  /** The handover that made the signer the first voter. Null if the signer is the fleet's founder. */
  previous: digest.nullable(),
  heir: nodeId,
  /**
   * Groups for which `heir` does not become the first voter, because the signer may already have started their
   * ledgers. Their voters are changed through the ledger, as usual.
   */
  except: z.array(label).max(4096),
})
export type Handover = z.infer<typeof handoverSchema>

export const HANDOVER: StatementKind<Handover> = {
  domain: 'fleetd/handover/1',
  schema: handoverSchema,
  maxBytes: 128 * 1024,
}
