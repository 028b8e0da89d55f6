import { describe, expect, it } from 'vitest'
import type { LogHost } from '../../../../daemon/host/logs/host-reader.ts'
import { MAX_HOSTS, type MergeInit, mergeLogs } from '../../../../daemon/host/logs/merge.ts'
import { type LogLine, millis, type NodeId } from '../../../../protocol/index.ts'
import { eventually } from '../../../support/wait.ts'

const host = (name: string, more: Partial<LogHost> = {}): LogHost => ({
  id: name as NodeId,
  name,
  status: 'alive',
  features: ['releases'],
  version: '0.1.0',
  ...more,
})

/**
 * Merges the logs of fake hosts. Each log is a list of timestamps, served at two lines per page. A host that is missing
 * from `logs` refuses the connection.
 */
function merging(hosts: LogHost[], logs: Record<string, number[]>, more: Partial<MergeInit> = {}) {
  const seen = { lines: [] as LogLine[], notices: [] as string[], fetches: 0 }
  const done = mergeLogs({
    selection: { layer: 'app', since: null, tail: null, follow: more.signal !== undefined },
    hosts: () => hosts,
    now: 0,
    signal: new AbortController().signal,
    async fetch(node, { cursor, until }) {
      seen.fetches += 1
      const log = logs[node]
      if (log === undefined) throw new Error('connection refused')
      const end = until ?? log.length
      const next = Math.min(end, (cursor ?? 0) + 2)
      const lines = log.slice(cursor ?? 0, next).map(at => ({ at: millis(at), text: `${at}` }))
      return { lines, next, end, skipped: false }
    },
    async send(update) {
      if (update.type === 'lines') seen.lines.push(...update.lines)
      else seen.notices.push(update.message)
    },
    ...more,
  })
  return { seen, done, times: () => seen.lines.map(({ at }) => at) }
}

describe('merged logs', () => {
  it('merges lines in timestamp order across pages', async () => {
    const { done, times } = merging([host('a'), host('b'), host('c')], {
      a: [1, 2, 3, 4, 9],
      b: [5, 6, 7, 8, 10],
      c: [],
    })
    expect(await done).toEqual({ hosts: 3, answered: 3 })
    expect(times()).toEqual([1, 2, 3, 4, 5, 6, 7, 8, 9, 10])
  })

  it("preserves a host's line order when its clock was set back", async () => {
    const { done, times } = merging([host('a')], { a: [9, 1, 8, 2, 3] })
    await done
    expect(times()).toEqual([9, 1, 8, 2, 3])
  })

  it('reports hosts that are failed, outdated or unresponsive', async () => {
    const hosts = [host('a'), host('down', { status: 'failed' }), host('old', { features: [] }), host('mute')]
    const { done, seen } = merging(hosts, { a: [1] })
    expect(await done).toEqual({ hosts: 4, answered: 1 })
    expect(seen.notices).toEqual([
      'down is failed, so its output is missing',
      expect.stringMatching(/^old runs fleetd 0.1.0, which is too old/),
      expect.stringMatching(/^mute did not answer: .*connection refused/),
    ])
  })

  it('stops fetching log pages while the client is not reading', async () => {
    let resume: (() => void) | undefined
    const send = (): Promise<void> | undefined =>
      resume
        ? undefined
        : new Promise(resolve => {
            resume = resolve
          })
    const { done, seen } = merging([host('a')], { a: [1, 2, 3, 4, 5, 6] }, { send: async () => send() })
    await eventually('the first update', () => resume)
    expect(seen.fetches).toBe(1)
    resume!()
    await done
    expect(seen.fetches).toBe(3)
  })

  it('reads logs from at most MAX_HOSTS hosts and tells the client about the limit', async () => {
    const hosts = Array.from({ length: 4_000 }, (_, index) => host(`h${index}`))
    const { done, seen } = merging(hosts, Object.fromEntries(hosts.map(({ id }, index) => [id, [index]])))
    await done
    expect(seen.lines).toHaveLength(MAX_HOSTS)
    expect(seen.notices).toEqual([expect.stringContaining('1024 of 4000 hosts')])
  })

  it('follows hosts that join, fail and recover without repeating lines', async () => {
    const stop = new AbortController()
    const hosts = [host('a')]
    const logs: Record<string, number[]> = { a: [1] }
    const { done, seen, times } = merging(hosts, logs, { signal: stop.signal })
    await eventually('the first line', () => times().length === 1)
    delete logs.a
    logs.b = [2]
    hosts.push(host('b'))
    await eventually('the new host', () => times().length === 2)
    logs.a = [1, 3]
    await eventually('the host to return', () => times().length >= 3)
    stop.abort()
    await done
    expect(times()).toEqual([1, 2, 3])
    expect(seen.notices).toEqual([expect.stringContaining('a did not answer'), 'the output of a is now available'])
  })
})
