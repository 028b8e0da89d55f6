// Replaces daemon/ledger/voter/askers.ts in `bench scale`, so that one mock peer may request permits for every host.
import { createAskerCheck as createRealCheck } from '../../daemon/ledger/voter/askers.ts'

export type { CheckAsker } from '../../daemon/ledger/voter/askers.ts'

export const createAskerCheck: typeof createRealCheck = (...deps) => {
  const check = createRealCheck(...deps)
  return (from, group, action, read) => check('node' in action ? action.node : from, group, action, read)
}
