import type * as z from 'zod'
import { toDotPath } from 'zod/v4/core'

/** The first validation error. Untrusted input can cause thousands, so the rest are dropped. */
export interface ValidationIssue {
  readonly path: readonly PropertyKey[]
  readonly message: string
}

export type CheckedValue<T> =
  { readonly success: true; readonly data: T } | { readonly success: false; readonly issue: ValidationIssue }

/**
 * Validates an untrusted value and never throws, even where zod does. For example, given a map in place of a list, zod
 * compares the map's `length` with a number, which throws for `{ length: { toString: 1 } }`.
 */
export function check<T>(
  schema: z.ZodType<T>,
  value: unknown,
  options?: { readonly jitless: boolean },
): CheckedValue<T> {
  try {
    const parsed = schema.safeParse(value, options)
    if (parsed.success) return parsed
    const [issue] = parsed.error.issues
    return {
      success: false,
      issue: { path: issue?.path ?? [], message: issue?.message ?? 'invalid value' },
    }
  } catch {
    return { success: false, issue: { path: [], message: 'invalid value' } }
  }
}

/** Formats a validation error as one short line with its path. */
export const issueText = ({ path, message }: ValidationIssue): string =>
  (path.length === 0 ? message : `${message} at ${toDotPath([...path])}`).replaceAll('\n', ' ').slice(0, 512)
