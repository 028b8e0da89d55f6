import { useEffect, useState } from 'preact/hooks'
import { describeAlertEvent } from '../../../../../protocol/alert-events.ts'
import type { EventView } from '../../../../../protocol/index.ts'
import { ageOf, payloadOf, printable } from '../format.ts'
import { follow, useNow } from '../live.ts'
import { Table } from '../parts.tsx'
import { memberLink } from '../route.ts'

/** How many of the newest events are kept. */
const KEPT = 200

const summaryOf = (name: string, text: string): string => printable(describeAlertEvent(name, text) ?? text)

/** Lists the user events that this node has delivered, newest first. */
export function Events() {
  const [events, setEvents] = useState<readonly EventView[]>([])
  const [problem, setProblem] = useState<string>()
  const now = useNow()
  useEffect(() => {
    let kept: EventView[] = []
    let frame = 0
    const show = (): void => {
      frame = 0
      setEvents(kept)
    }
    const stop = follow<EventView>('v1/events?follow=true', {
      open: () => setProblem(undefined),
      update(event) {
        // Skip duplicates, because a reconnected stream replays earlier events.
        if ((kept[0]?.cursor ?? -1) >= event.cursor) return
        kept = [event, ...kept].slice(0, KEPT)
        frame ||= requestAnimationFrame(show)
      },
      lost: setProblem,
    })
    return () => {
      cancelAnimationFrame(frame)
      stop()
    }
  }, [])
  return (
    <>
      <h1>Events</h1>
      {problem !== undefined && <p class="problem">{problem}</p>}
      {events.length === 0 ? (
        problem === undefined && (
          <p class="quiet">
            None yet. <code>fleetctl event NAME</code> fires one.
          </p>
        )
      ) : (
        <Table columns={['Event', 'Payload', 'From', { name: 'Ago', class: 'number' }]}>
          {events.map(({ cursor, name, payload, author, authorName, at }) => (
            <tr key={cursor}>
              <th scope="row">{name}</th>
              <td class="payload">{summaryOf(name, payloadOf(payload))}</td>
              <td>
                <a href={memberLink(author)}>{authorName}</a>
              </td>
              <td class="number">{ageOf(now - at)}</td>
            </tr>
          ))}
        </Table>
      )}
    </>
  )
}
