import { useState } from 'preact/hooks'
import type { AuditList, AuditVerified } from '../../../../../protocol/index.ts'
import type { Fleet } from '../fleet.ts'
import { keysOf, plural, stampOf } from '../format.ts'
import { useAnswer } from '../live.ts'
import { Answered, SearchField, Table } from '../parts.tsx'
import { memberLink } from '../route.ts'

/** How many of the newest entries are requested. */
const ENTRIES = 200

/** A node's audit log. */
export function Audit({ fleet, node, self }: { fleet: Fleet; node: string; self: boolean }) {
  const [text, setText] = useState('')
  const [checked, setChecked] = useState(false)
  const of = `node=${encodeURIComponent(node)}`
  const answer = useAnswer<AuditList>(`v1/audit?limit=${ENTRIES}&${of}`, 5_000, { grown: GROWN })
  const name = fleet.members.get(node)?.name ?? node
  return (
    <>
      <h1>Audit log of {name}</h1>
      <p class="quiet">
        What <a href={memberLink(node)}>{self ? 'this daemon' : name}</a> did, refused and was ordered to do.
        {self && " Each member's page links to that member's audit log."}
      </p>
      <form class="filter" onSubmit={event => event.preventDefault()}>
        <SearchField placeholder="kind, subject, key, text" value={text} onInput={setText} />
        <button type="button" disabled={checked} onClick={() => setChecked(true)}>
          Verify the log
        </button>
      </form>
      {checked && <Verified query={of} />}
      <Answered answer={answer}>
        {list => <Entries entries={list.entries.filter(entry => matches(entry, text.trim().toLowerCase()))} />}
      </Answered>
      <p class="quiet">
        These are the newest {ENTRIES} at most; <code>fleetctl audit export {name}</code> has all of them.
      </p>
    </>
  )
}

type Entry = AuditList['entries'][number]

/** Makes each poll after the first fetch only new entries, because a whole log can be megabytes on a slow link. */
const GROWN = {
  rest: ({ entries }: AuditList): string => `&since=${entries.at(-1)?.seq ?? 0}`,
  join: (known: AuditList, more: AuditList): AuditList => ({
    ...more,
    entries: [...known.entries, ...more.entries].slice(-ENTRIES),
  }),
}

const matches = ({ kind, subject, by, text }: Entry, wanted: string): boolean =>
  [kind, subject, by, text].some(part => part.toLowerCase().includes(wanted))

function Entries({ entries }: { entries: readonly Entry[] }) {
  if (entries.length === 0) return <p class="quiet">No entry matches.</p>
  return (
    <Table stacked columns={['Time', 'Kind', 'What', 'By']}>
      {entries.toReversed().map(({ seq, at, kind, text, by }) => (
        <tr key={seq}>
          <td class="time">{stampOf(at)}</td>
          <td class="kind">{kind}</td>
          <td class="payload">{text}</td>
          <td>{keysOf(by)}</td>
        </tr>
      ))}
    </Table>
  )
}

/** Verifies the audit log once, by checking its hash chain and comparing it with hashes stored by other members. */
function Verified({ query }: { query: string }) {
  const answer = useAnswer<AuditVerified>(`v1/audit/verify?${query}`)
  if (answer.state === 'asking') return <p class="quiet">Comparing the log with the hashes that other members hold …</p>
  return (
    <Answered answer={answer}>
      {({ logs }) =>
        logs.map(({ node, name, entries, heads, witnesses, problems, error }) =>
          problems.length === 0 && error === null ? (
            <p class="why" key={node}>
              {plural(entries, 'entry', 'entries')}, all as {name} wrote them: compared with {plural(heads, 'head')}{' '}
              that {plural(witnesses, 'member')} keep{witnesses === 1 && 's'}.
            </p>
          ) : (
            <ul class="problem" key={node}>
              {error !== null && <li>Could not read the whole log: {error}</li>}
              {problems.map(({ entry, problem }) => (
                <li key={`${entry} ${problem}`}>
                  Entry {entry}: {problem}
                </li>
              ))}
            </ul>
          ),
        )
      }
    </Answered>
  )
}
