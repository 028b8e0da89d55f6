import { FleetError } from '../../../../protocol/index.ts'

/** Whether the error means that the daemon is too old to support uploads. */
export const isUploadUnsupported = (error: unknown): boolean =>
  error instanceof FleetError && error.detail.uploads === false

export const isUnknownRoute = (error: unknown): boolean =>
  error instanceof FleetError && error.code === 'not-found' && error.message.includes(' /v1/uploads/')

/** Rethrows the error of an upload route, with a remedy if the daemon does not have that route. */
export function explainUnknownRoute(error: unknown): never {
  if (!isUnknownRoute(error)) throw error
  throw new FleetError(
    'refused',
    'the daemon is too old to accept uploads; upgrade fleetd on its host, or name a newer member with --api',
    { cause: error, detail: { uploads: false } },
  )
}
