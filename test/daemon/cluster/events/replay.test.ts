import { expect, test } from 'vitest'
import type { UserEvent } from '../../../../daemon/cluster/event-bus.ts'
import { replay } from '../../../../daemon/cluster/events/replay.ts'
import { BUFFER, type BufferedEvent, createBuffer } from '../../../../membership/events/buffer.ts'
import type { NodeId } from '../../../../protocol/index.ts'

test('replays events from before the node joined unless only new events are requested', async () => {
  const buffer = createBuffer(BUFFER)
  for (const cursor of [1, 2, 3, 4])
    buffer.add({ cursor, node: 'a' as NodeId, seq: cursor, told: cursor % 2 === 0, bytes: new Uint8Array(1) })
  const source = {
    buffer,
    durable: () => 4,
    listeners: new Set<() => void>(),
    view: ({ cursor }: BufferedEvent) => ({ cursor }) as UserEvent,
  }
  const read = async (news: boolean): Promise<number[]> => {
    const cursors: number[] = []
    for await (const { cursor } of replay(source, undefined, { follow: false, news }, new AbortController().signal))
      cursors.push(cursor)
    return cursors
  }
  expect(await read(false)).toEqual([1, 2, 3, 4])
  expect(await read(true)).toEqual([2, 4])
})
