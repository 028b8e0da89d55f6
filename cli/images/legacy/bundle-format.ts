import { FleetError } from '../../../protocol/errors.ts'

/**
 * Rethrows `error` unless the export can be retried without the `format` parameter. A 0.1 daemon rejects that parameter
 * and only writes format 1, the route's default. Format 1 is acceptable unless the user asked for format 2.
 */
export function assertFormat1WillDo(error: unknown, asked: '2' | undefined): void {
  if (!(error instanceof FleetError && error.code === 'bad-input' && error.message.includes('format'))) throw error
  if (asked === undefined) return
  throw new FleetError(
    'refused',
    'cannot export in format 2: the daemon runs fleetd 0.1; upgrade it, or omit --bundle-format',
  )
}
