import { OciError } from './errors.ts'

export interface Page<T> {
  readonly items: readonly T[]
  /** The query string that requests the next page, or undefined on the last page. */
  readonly next: string | undefined
}

/** The distribution-spec's lexical order: case-insensitive, with ties broken by code units. */
export function lexically(a: string, b: string): number {
  const [x, y] = [a.toLowerCase(), b.toLowerCase()]
  return x < y ? -1 : x > y ? 1 : a < b ? -1 : a > b ? 1 : 0
}

/** Returns at most `n` items after `last`, in lexical order. Throws OciError if `n` is not a number. */
export function page<T>(
  all: readonly T[],
  nameOf: (item: T) => string,
  { n, last }: { n?: string | undefined; last?: string | undefined },
  maxItems = Number.MAX_SAFE_INTEGER,
): Page<T> {
  if (n !== undefined && !/^\d{1,9}$/.test(n))
    throw new OciError(400, 'UNSUPPORTED', `n=${JSON.stringify(n.slice(0, 40))} is not a valid page size`)
  const count = Math.min(n === undefined ? maxItems : Number(n), maxItems)
  const rest = all
    .filter(item => last === undefined || lexically(nameOf(item), last) > 0)
    .sort((a, b) => lexically(nameOf(a), nameOf(b)))
  const items = rest.slice(0, count)
  const more = items.length > 0 && items.length < rest.length
  return { items, next: more ? `n=${count}&last=${encodeURIComponent(nameOf(items.at(-1)!))}` : undefined }
}
