import { FleetError } from '../errors.ts'

export interface ServerEvent {
  readonly event: string
  readonly data: string
}

/** Limits the memory that one event can use. */
const MAX_EVENT_CHARS = 16 * 1024 * 1024

/** Parses the subset of `text/event-stream` (HTML standard, 9.2.6) that the daemon sends. */
export async function* eventsOf(stream: AsyncIterable<Uint8Array>): AsyncGenerator<ServerEvent> {
  const decoder = new TextDecoder()
  let rest = ''
  let event = 'message'
  let data: string[] = []
  for await (const part of stream) {
    rest += decoder.decode(part, { stream: true })
    if (rest.length > MAX_EVENT_CHARS)
      throw new FleetError('too-large', "cannot read the daemon's response stream: one of its messages is too large")
    const lines = rest.split('\n')
    rest = lines.pop()!
    for (const line of lines) {
      if (line === '') {
        if (data.length > 0) yield { event, data: data.join('\n') }
        event = 'message'
        data = []
      } else if (line.startsWith('event: ')) event = line.slice('event: '.length)
      else if (line.startsWith('data: ')) data.push(line.slice('data: '.length))
    }
  }
}
