import { FleetError } from '../../../protocol/index.ts'

/**
 * Converts a disk error to a FleetError that names the path: `no-space` if the disk is full, otherwise `unavailable`.
 */
export function diskError(error: unknown, path: string): FleetError {
  if (error instanceof FleetError) return error
  // File errors have an errno code; LevelDB errors have only the system's message, in their cause.
  const causes = [error, (error as { cause?: unknown }).cause].filter(part => part instanceof Error)
  const code = (error as NodeJS.ErrnoException).code
  const text = causes.map(part => part.message).join(': ')
  if (code === 'ENOSPC' || code === 'EDQUOT' || /no space left|disk quota/i.test(text))
    return new FleetError(
      'no-space',
      `the disk that holds ${path} is full; free some space (no acknowledged write was lost)`,
      { cause: error },
    )
  return new FleetError('unavailable', `${path}: ${text === '' ? String(error) : text}`, { cause: error })
}
