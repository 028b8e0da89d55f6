const MAX_CHARACTERS = 256

/**
 * Suggests the candidate closest to `name`, ignoring case, `-` and `_`. The edit distance must be at most 2, and less
 * than half the candidate's length.
 */
export function nearest(name: string, candidates: readonly string[]): string | undefined {
  const plain = (text: string): string => text.toLowerCase().replace(/[-_]/g, '')
  const wanted = plain(name)
  let best: { candidate: string; edits: number } | undefined
  for (const candidate of candidates) {
    const other = plain(candidate)
    // The distance takes quadratic time, and is at least the difference in length.
    if (Math.abs(wanted.length - other.length) > 2 || wanted.length > MAX_CHARACTERS) continue
    const edits = distance(wanted, other)
    if (edits <= 2 && edits * 2 < candidate.length && (best === undefined || edits < best.edits))
      best = { candidate, edits }
  }
  return best?.candidate
}

function distance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, index) => index)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++)
      next.push(Math.min(row[j]! + 1, next[j - 1]! + 1, row[j - 1]! + Number(a[i - 1] !== b[j - 1])))
    row = next
  }
  return row[b.length]!
}
