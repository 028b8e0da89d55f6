const NAMED_PER_KIND = 5
const MAX_SHOWN = 300

/** Quotes a path for a message, shortening it if it is long and escaping terminal control characters. */
export function quote(path: string): string {
  const short = path.length > MAX_SHOWN ? `${path.slice(0, MAX_SHOWN / 2)}...${path.slice(-MAX_SHOWN / 2)}` : path
  return JSON.stringify(short).replace(
    /[\u007f-\u009f\u202a-\u202e\u2066-\u2069]/g,
    character => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  )
}

/** Collects warnings about paths: one line for each kind of problem, which names the first few paths. */
export class Warnings {
  readonly #problems = new Map<string, { named: string[]; count: number }>()

  /** Records a warning about `path`. Warnings are grouped by `problem`, so its text must not vary with the path. */
  add(problem: string, path: string): void {
    const paths = this.#problems.get(problem) ?? { named: [], count: 0 }
    this.#problems.set(problem, paths)
    paths.count += 1
    if (paths.named.length < NAMED_PER_KIND) paths.named.push(quote(path))
  }

  lines(): string[] {
    return [...this.#problems].map(([problem, { named, count }]) => {
      const more = count > named.length ? ` and ${count - named.length} more` : ''
      return `${named.join(', ')}${more}: ${problem}`
    })
  }
}
