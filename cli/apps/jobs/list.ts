import type { JobView } from '../../../protocol/api/index.ts'
import { describeResult, hasSucceeded } from '../../../protocol/rollouts/jobs.ts'
import type { Context } from '../../context.ts'
import type { Tint } from '../../output/paint.ts'
import { type TableColumn, tableFor } from '../../output/table.ts'
import { plain, span, stamp } from '../../output/text.ts'
import { groupOfApp } from '../group.ts'

interface Row {
  readonly job: string
  readonly at: number
  readonly host: string
  readonly took: string
  readonly result: { readonly text: string; readonly tint: Tint }
}

const COLUMNS: readonly TableColumn<Row>[] = [
  { head: 'JOB', cell: ({ job }) => job },
  { head: 'TIME', cell: ({ at }) => stamp(at) },
  { head: 'HOST', cell: ({ host }) => host },
  { head: 'TOOK', cell: ({ took }) => took },
  { head: 'RESULT', cell: ({ result }) => result },
]

export async function listJobs(context: Context, app: string, options: { readonly group?: string }): Promise<void> {
  const group = await groupOfApp(context, app, options.group)
  const answer = await context.client.call('GET /v1/jobs/:group/:app', { params: { group, app } })
  context.show(answer, () => {
    const rows = answer.jobs.flatMap(rowsOf)
    const parts = [
      answer.jobs.flatMap(scheduleLine).join('\n'),
      rows.length === 0 ? '' : tableFor(context, COLUMNS, rows),
    ]
    return parts.filter(Boolean).join('\n\n') || `${app} has no jobs in group ${group}`
  })
  if (answer.jobs.some(({ runs }) => runs.length > 0))
    context.hint(`See a job's output with: fleetctl logs ${app} --group ${group} --job NAME`)
}

function scheduleLine({ job, schedule }: JobView): string[] {
  if (schedule === null) return []
  const next = schedule.next === null ? '' : `; next at ${stamp(schedule.next)}`
  return [plain(`${job} runs at "${schedule.cron}" (${schedule.timezone})${next}`)]
}

function rowsOf({ job, runs, missed }: JobView): Row[] {
  const ran = runs.map(({ name, since, scheduled = since, manual, release, end }): Row => {
    const took =
      end === null || end.outcome === 'lost' ? '' : span(Math.max(1, Math.round((end.at - since) / 1000)) * 1000)
    const result: Row['result'] =
      end === null
        ? { text: 'running', tint: 'cyan' }
        : { text: describeResult(end), tint: hasSucceeded(end) ? 'green' : 'red' }
    const label = manual ? `${job} (manual)` : release === undefined ? job : `${job} of ${release}`
    return { job: label, at: scheduled, host: name, took, result }
  })
  const gaps = missed.map(({ from, to, count }): Row => {
    const times = count === 1 ? '' : to === null ? ' more than 100 times' : ` ${count} times, until ${stamp(to)}`
    return { job, at: from, host: '', took: '', result: { text: `missed${times}`, tint: 'yellow' } }
  })
  return [...ran, ...gaps].sort((a, b) => a.at - b.at)
}
