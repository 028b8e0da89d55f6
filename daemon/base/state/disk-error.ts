import { FleetError } from '../../../protocol/index.ts'

/**
 * Converts a disk error to a FleetError that names the path: `no-space` if the disk is full, otherwise `unavailable`.
 */
export function diskError(error: unknown, path: string): FleetError {
  if (error instanceof FleetError) return error
  // File errors have an errno code. LevelDB errors have only the operating system's message, in `error.cause`.
  const causes = [error, (error as { cause?: unknown }).cause].filter(part => part instanceof Error)
  const code = (error as NodeJS.ErrnoException).code
  const text = causes.map(part => part.message).join(': ')
  if (code === 'ENOSPC' || code === 'EDQUOT' || /no space left|disk quota/i.test(text))
    return new FleetError(
      'no-space',
      `the disk that holds ${path} is full; free some space (no acknowledged write was lost)`,
      { cause: error },
    )
  if (code === 'EROFS' || /read-only file system/i.test(text))
    return new FleetError(
      'unavailable',
      `the file system that holds ${path} is read-only; check it for errors (dmesg), then mount it writable`,
      { cause: error, detail: { readOnly: true } },
    )
  return new FleetError('unavailable', `${path}: ${text === '' ? String(error) : text}`, { cause: error })
}

/** Whether an error from `diskError` says that the disk is full or read-only. */
export const isUnwritable = (error: unknown): error is FleetError =>
  error instanceof FleetError && (error.code === 'no-space' || error.detail.readOnly === true)
