// Merges the log streams of a stack's apps.
import type { LogLine, LogUpdate } from '../../../protocol/api/index.ts'

export type StackLogLine = LogLine & { readonly app?: string }
export type StackLogUpdate =
  Extract<LogUpdate, { type: 'notice' }> | { readonly type: 'lines'; readonly lines: readonly StackLogLine[] }

interface Cursor {
  readonly stream: AsyncIterator<StackLogUpdate>
  lines: StackLogLine[]
}

/** Merges streams that end, each of which is sorted by time. It holds one update of each at a time. */
export async function* byTime(streams: readonly AsyncIterator<StackLogUpdate>[]): AsyncGenerator<StackLogUpdate> {
  let open: Cursor[] = streams.map(stream => ({ stream, lines: [] }))
  for (;;) {
    const empty = open.filter(({ lines }) => lines.length === 0)
    for (const [at, next] of (await Promise.all(empty.map(({ stream }) => stream.next()))).entries()) {
      if (next.done) open = open.filter(cursor => cursor !== empty[at])
      else if (next.value.type === 'notice') yield next.value
      else empty[at]!.lines = [...next.value.lines]
    }
    if (open.length === 0) return
    const lines: StackLogLine[] = []
    // A stream that has run out may have older lines to come.
    while (open.every(cursor => cursor.lines.length > 0))
      lines.push(open.reduce((a, b) => (b.lines[0]!.at < a.lines[0]!.at ? b : a)).lines.shift()!)
    if (lines.length > 0) yield { type: 'lines', lines }
  }
}

/** Merges streams that do not end, in the order of arrival. */
export async function* byArrival(streams: readonly AsyncIterator<StackLogUpdate>[]): AsyncGenerator<StackLogUpdate> {
  // Not Promise.race, which would leave a reaction on a quiet stream's promise for every line of the others.
  const arrived: {
    readonly stream: AsyncIterator<StackLogUpdate>
    readonly next: Promise<IteratorResult<StackLogUpdate>>
  }[] = []
  let wake = (): void => undefined
  const ask = (stream: AsyncIterator<StackLogUpdate>): void => {
    const next = stream.next()
    const note = (): void => {
      arrived.push({ stream, next })
      wake()
    }
    next.then(note, note)
  }
  streams.forEach(ask)
  for (let open = streams.length; open > 0;) {
    if (arrived.length === 0)
      await new Promise<void>(resolve => {
        wake = resolve
      })
    const { stream, next } = arrived.shift()!
    const { done, value } = await next
    if (done) open -= 1
    else {
      yield value
      ask(stream)
    }
  }
}
