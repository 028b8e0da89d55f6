// Stands in for daemon/ledger/askers.ts in the daemon of `bench scale`, where one peer asks for every host's permit.
import { createAskerCheck as createRealCheck } from '../../daemon/ledger/askers.ts'

export type { CheckAsker } from '../../daemon/ledger/askers.ts'

export const createAskerCheck: typeof createRealCheck = (...deps) => {
  const check = createRealCheck(...deps)
  return (from, group, action, read) => check('node' in action ? action.node : from, group, action, read)
}
