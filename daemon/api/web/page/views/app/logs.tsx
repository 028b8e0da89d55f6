import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { AppHost, LogUpdate } from '../../../../../../protocol/index.ts'
import { numberOf, plural, printable, stampOf } from '../../format.ts'
import { follow } from '../../live.ts'
import { Choice, SearchField } from '../../parts.tsx'

/** How many of the newest lines are shown, and how many a search looks through. */
const LINES = { shown: 1_000, searched: 20_000, leastOfHost: 5 }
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
  const [text, setText] = useState('')
  // Count the hosts only once, because a change would reopen the stream.
  const [hostCount] = useState(Math.max(1, hosts.length))
  const wanted = text.trim().toLowerCase()
  const kept = wanted === '' ? LINES.shown : LINES.searched
  const tail = node === '' ? Math.max(LINES.leastOfHost, Math.floor(kept / hostCount)) : kept
  const query = new URLSearchParams({ follow: 'true', tail: `${tail}`, ...(node !== '' && { node }) })
  const { rows, problem } = useLogs(`v1/logs/${encodeURIComponent(group)}/${encodeURIComponent(app)}?${query}`, kept)
  const matching = useMemo(
    () => rows.filter(({ source, text }) => `${source?.writer ?? ''} ${text}`.toLowerCase().includes(wanted)),
    [rows, wanted],
  )
  return (
    <>
      <div class="filter">
        <SearchField placeholder="text in a line, or a job's name" value={text} onInput={setText} />
        <Choice label="Host" value={node} options={hosts.map(host => [host.node, host.name])} onChange={setNode} />
      </div>
      {problem !== '' && <p class="problem">{problem}</p>}
      {wanted !== '' && (
        <p class="quiet">
          Found in {numberOf(matching.length)} of the newest {plural(rows.length, 'line')}.
        </p>
      )}
      <Output rows={matching} wanted={wanted} label={`Output of ${app}`} />
    </>
  )
}

function useLogs(path: string, kept: number): { rows: readonly Row[]; problem: string } {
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
      update: update => setRows(shown => [...shown, ...rowsOf(update)].slice(-kept)),
      lost: problem => setProblem(problem ?? 'The logs cannot be read at the moment; trying again.'),
    })
  }, [path])
  return { rows, problem }
}

/** Renders log lines, and scrolls to the newest unless the user has scrolled up. */
function Output({ rows, wanted, label }: { rows: readonly Row[]; wanted: string; label: string }) {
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
      {rows.length === 0 && <div class="quiet">{wanted === '' ? 'No output yet.' : 'No line matches.'}</div>}
      {rows.slice(-LINES.shown).map(({ key, source, text }) => (
        <div key={key} class={source === undefined ? 'notice' : undefined}>
          {source !== undefined && (
            <span class="quiet">
              <span class="wide">{stampOf(source.at)} </span>
              {source.writer}{' '}
            </span>
          )}
          <Marked text={text} wanted={wanted} />
        </div>
      ))}
    </section>
  )
}

function Marked({ text, wanted }: { text: string; wanted: string }) {
  const at = wanted === '' ? -1 : text.toLowerCase().indexOf(wanted)
  if (at === -1) return <>{text}</>
  return (
    <>
      {text.slice(0, at)}
      <mark>{text.slice(at, at + wanted.length)}</mark>
      {text.slice(at + wanted.length)}
    </>
  )
}
