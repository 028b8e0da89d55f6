import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { AppHost, LogUpdate } from '../../../../../protocol/index.ts'
import { printable, stampOf } from '../format.ts'
import { follow } from '../live.ts'
import { Choice } from '../parts.tsx'

const KEPT_LINES = 1_000
const TAIL_LINES = { most: 100, least: 5 }
/** The log view auto-scrolls while it is within this many pixels of the bottom. */
const FOLLOWING_PX = 24

interface Row {
  readonly key: number
  /** The time and origin of a log line. Undefined for a notice from the daemon itself. */
  readonly source: { readonly at: number; readonly writer: string } | undefined
  readonly text: string
}

/** Streams an app's logs, like `fleetctl logs --follow`. */
export function Logs({ group, app, hosts }: { group: string; app: string; hosts: readonly AppHost[] }) {
  const [node, setNode] = useState('')
  // Compute the number of lines to request per host only once, because a change would reopen the stream.
  const [tailOfEach] = useState(() =>
    Math.max(TAIL_LINES.least, Math.min(TAIL_LINES.most, Math.floor(KEPT_LINES / hosts.length))),
  )
  const query = new URLSearchParams(node === '' ? { tail: `${tailOfEach}` } : { tail: `${KEPT_LINES}`, node })
  const { rows, problem } = useLogs(
    `v1/logs/${encodeURIComponent(group)}/${encodeURIComponent(app)}?follow=true&${query}`,
  )
  return (
    <>
      <div class="filter">
        <Choice label="Host" value={node} options={hosts.map(host => [host.node, host.name])} onChange={setNode} />
      </div>
      {problem !== '' && <p class="problem">{problem}</p>}
      <Output rows={rows} label={`Output of ${app}`} />
    </>
  )
}

function useLogs(path: string): { rows: readonly Row[]; problem: string } {
  const [rows, setRows] = useState<readonly Row[]>([])
  const [problem, setProblem] = useState('')
  useEffect(() => {
    let key = 0
    const rowsOf = (update: LogUpdate): Row[] =>
      update.type === 'notice'
        ? [{ key: key++, source: undefined, text: printable(update.message) }]
        : update.lines.map(({ at, name, job, text }) => ({
            key: key++,
            source: { at, writer: job === undefined ? name : `${name} ${printable(job)}` },
            text: printable(text),
          }))
    setRows([])
    return follow<LogUpdate>(path, {
      // Clear the rows on each connection, because the daemon sends the most recent lines again.
      open() {
        setRows([])
        setProblem('')
      },
      update: update => setRows(shown => [...shown, ...rowsOf(update)].slice(-KEPT_LINES)),
      lost: () => setProblem('The logs cannot be read at the moment; trying again.'),
      problem: setProblem,
    })
  }, [path])
  return { rows, problem }
}

/** Renders log lines, and scrolls to the newest unless the user has scrolled up. */
function Output({ rows, label }: { rows: readonly Row[]; label: string }) {
  const box = useRef<HTMLElement>(null)
  const isFollowing = useRef(true)
  useLayoutEffect(() => {
    if (isFollowing.current) box.current!.scrollTop = box.current!.scrollHeight
  }, [rows])
  const onScroll = ({ currentTarget: { scrollHeight, scrollTop, clientHeight } }: { currentTarget: HTMLElement }) => {
    isFollowing.current = scrollHeight - scrollTop - clientHeight < FOLLOWING_PX
  }
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: a scrolling region must be focusable
    <section class="output logs" ref={box} tabIndex={0} aria-label={label} onScroll={onScroll}>
      {rows.length === 0 && <div class="quiet">No output yet.</div>}
      {rows.map(({ key, source, text }) => (
        <div key={key} class={source === undefined ? 'notice' : undefined}>
          {source !== undefined && (
            <span class="quiet">
              <span class="wide">{stampOf(source.at)} </span>
              {source.writer}{' '}
            </span>
          )}
          {text}
        </div>
      ))}
    </section>
  )
}
