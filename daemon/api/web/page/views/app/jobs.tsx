import { useContext } from 'preact/hooks'
import type { JobView } from '../../../../../../protocol/index.ts'
import { describeResult, hasSucceeded } from '../../../../../../protocol/rollouts/jobs.ts'
import { Access } from '../../access.tsx'
import { ageOf, printable, stampOf, whenOf } from '../../format.ts'
import { useAnswer } from '../../live.ts'
import { Answered, Section, Table } from '../../parts.tsx'

const POLL_MS = 10_000
const SHOWN_RUNS = 5

interface Row {
  readonly at: number
  readonly result: string
  readonly isBad: boolean
  readonly host?: string
  readonly took?: string | undefined
}

/** An app's jobs with their newest runs. Renders nothing if it has none, or if they cannot be known. */
export function Jobs({ group, app }: { group: string; app: string }) {
  const path = `v1/jobs/${encodeURIComponent(group)}/${encodeURIComponent(app)}`
  const { restriction } = useContext(Access)
  const answer = useAnswer<{ jobs: JobView[] }>(restriction === null ? path : undefined, POLL_MS)
  if (answer.state === 'asking') return null
  if (answer.state === 'answered' ? answer.value.jobs.length === 0 : answer.code === 'not-found') return null
  return (
    <Section title="Jobs">
      <Answered answer={answer}>{({ jobs }) => jobs.map(job => <Job key={job.job} job={job} />)}</Answered>
    </Section>
  )
}

function Job({ job }: { job: JobView }) {
  const { schedule } = job
  const rows = rowsOf(job).slice(0, SHOWN_RUNS)
  return (
    <div class="job">
      <h3>
        {printable(job.job)}{' '}
        {schedule !== null && (
          <span class="quiet">
            <code>{schedule.cron}</code> {schedule.timezone}
            {schedule.next !== null && ` · next ${whenOf(schedule.next, Date.now())}`}
          </span>
        )}
      </h3>
      {rows.length === 0 && <p class="quiet">It has not run yet.</p>}
      {rows.length > 0 && (
        <Table columns={['Time', 'Result', { name: 'Host', class: 'wide' }, { name: 'Took', class: 'number wide' }]}>
          {rows.map(({ at, result, isBad, host, took }) => (
            <tr key={at}>
              <td class="time">{stampOf(at)}</td>
              <td class={isBad ? 'problem' : undefined}>{result}</td>
              <td class="wide">{host}</td>
              <td class="number wide">{took}</td>
            </tr>
          ))}
        </Table>
      )}
    </div>
  )
}

const rowsOf = ({ runs, missed }: JobView): Row[] =>
  [
    ...runs.map(({ name, since, end }) => ({
      at: since,
      result: end === null ? 'running' : describeResult(end),
      isBad: end !== null && !hasSucceeded(end),
      host: name,
      took: end === null || end.outcome === 'lost' ? undefined : ageOf(Math.max(1_000, end.at - since)),
    })),
    ...missed.map(({ from, count }) => ({
      at: from,
      result: count === 1 ? 'missed' : `missed ${count ?? 'more than 100'} times`,
      isBad: true,
    })),
  ].sort((a, b) => b.at - a.at)
