import type { FleetId } from '../identity/ids.ts'
import { open, type Statement, type StatementKind } from '../statements/statement.ts'

const last = new Map<StatementKind<unknown>, { readonly bytes: Buffer; readonly statement: Statement<unknown> }>()

/**
 * Like `open`, but caches the last statement of each kind. This pays off because thousands of records carry the same
 * invite, and a large plan is opened several times on its way to the ledger. Callers still check the signers'
 * authorization each time.
 */
export function openOrReuse<T>(kind: StatementKind<T>, fleet: FleetId, bytes: Uint8Array): Statement<T> {
  const known = last.get(kind as StatementKind<unknown>)
  if (known?.statement.fleet === fleet && known.bytes.equals(bytes)) return known.statement as Statement<T>
  const statement = open(kind, fleet, bytes)
  last.set(kind as StatementKind<unknown>, { bytes: Buffer.from(bytes), statement })
  return statement
}
