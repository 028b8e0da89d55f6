import type { RolloutStatusView } from '../../../protocol/api/index.ts'
import { describeResult, PRE_DEPLOY } from '../../../protocol/rollouts/jobs.ts'
import type { Context } from '../../context.ts'
import { printable } from '../status/logs.ts'

const OUTPUT_LINES = 20

/**
 * Returns a status listener that reports when the pre-deploy command starts, and prints the last lines of output when
 * the command ends. The listener never rejects.
 */
export function followPreDeploy(
  { client }: Context,
  print: (line: string) => void,
  name: string = PRE_DEPLOY,
): (status: RolloutStatusView) => Promise<void> {
  let seen: 'nothing' | 'start' | 'end' = 'nothing'
  return async ({ group, app, preDeploy: run }) => {
    if (run === undefined || app === undefined || seen === 'end') return
    const host = printable(run.name)
    if (seen === 'nothing') print(`${host}: running ${name}`)
    seen = run.end === null ? 'start' : 'end'
    if (run.end === null || run.end.outcome === 'lost') return
    const query = { node: run.node, job: PRE_DEPLOY, since: `${run.since}`, tail: `${OUTPUT_LINES}` }
    await client
      .stream('GET /v1/logs/:group/:app', { params: { group, app }, query }, update => {
        if (update.type === 'lines') for (const { text } of update.lines) print(`  | ${printable(text)}`)
      })
      .catch(() => undefined)
    print(`${host}: ${name} ${describeResult(run.end)}`)
  }
}
