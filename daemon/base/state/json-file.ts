import type * as z from 'zod'
import { readIfThere, writeDurably } from './durable.ts'

/** A file whose content the daemon can get again if it is lost. */
export interface JsonFile<T> {
  /** Undefined if the file is missing or damaged. */
  readonly initial: T | undefined
  readonly isDamaged: boolean
  /** Writes the value if it has changed. */
  save(value: T): Promise<void>
}

export async function openJsonFile<T>(path: string, schema: z.ZodType<T>): Promise<JsonFile<T>> {
  let text = String((await readIfThere(path).catch(() => 'unreadable')) ?? '')
  let initial: T | undefined
  try {
    initial = schema.parse(JSON.parse(text))
  } catch {
    // The caller starts with nothing.
  }
  return {
    initial,
    isDamaged: initial === undefined && text !== '',
    async save(value) {
      const next = `${JSON.stringify(value)}\n`
      if (next !== text) await writeDurably(path, next)
      text = next
    },
  }
}
