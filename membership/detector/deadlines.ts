import { grownTo } from '../state/node-index.ts'
import type { SuspicionSet } from './suspicion-set.ts'

/**
 * The current suspects and their deadlines. They are stored as three unordered parallel arrays for speed: they are
 * scanned many times a second, and a partition can make half of the fleet suspect at once.
 */
export interface Deadlines {
  readonly rows: readonly number[]
  readonly sets: SuspicionSet[]
  /** When to check each suspect next. A suspect cannot be declared failed before that time. */
  readonly checkAt: number[]
  /**
   * Returns the index in `rows`, `sets` and `checkAt` of the member with this row number, or -1 if it is not a suspect.
   * The index is valid until `close` next removes a suspect.
   */
  indexOf(row: number): number
  /** Adds a suspect or replaces its suspicions. Returns its index. */
  put(row: number, held: SuspicionSet): number
  close(row: number): void
}

export function createDeadlines(): Deadlines {
  const rows: number[] = []
  const sets: SuspicionSet[] = []
  const checkAt: number[] = []
  /** Maps a member's row to its array index + 1, or to 0 if it is not a suspect. MAX_MEMBERS fits in 16 bits. */
  let indexByRow = new Uint16Array(0)
  const indexOf = (row: number): number => (rows.length > 0 && row < indexByRow.length ? indexByRow[row]! - 1 : -1)

  return {
    rows,
    sets,
    checkAt,
    indexOf,
    put(row, held) {
      let index = indexOf(row)
      if (index < 0) {
        index = rows.push(row) - 1
        checkAt.push(Number.POSITIVE_INFINITY)
        indexByRow = grownTo(indexByRow, row)
        indexByRow[row] = index + 1
      }
      sets[index] = held
      return index
    },
    close(row) {
      const index = indexOf(row)
      if (index < 0) return
      const last = rows.length - 1
      rows[index] = rows[last]!
      sets[index] = sets[last]!
      checkAt[index] = checkAt[last]!
      indexByRow[rows[index]!] = index + 1
      indexByRow[row] = 0
      rows.pop()
      sets.pop()
      checkAt.pop()
    },
  }
}
