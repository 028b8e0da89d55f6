import { FleetError } from '../../../protocol/errors.ts'

/** A 0.1 daemon writes only format 1, which is the route's default, and rejects the parameter. Rethrows other errors. */
export function assertFormat1WillDo(error: unknown, asked: '2' | undefined): void {
  if (!(error instanceof FleetError && error.code === 'bad-input' && error.message.includes('format'))) throw error
  if (asked === undefined) return
  throw new FleetError(
    'refused',
    'cannot export in format 2: the daemon runs fleetd 0.1; upgrade it, or omit --bundle-format',
  )
}
