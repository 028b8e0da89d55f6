import { setTimeout as wait } from 'node:timers/promises'
import type { RolloutStatusView } from '../../protocol/api/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import type { RolloutPhase } from '../../protocol/rollouts/phase.ts'
import { followPreDeploy } from '../apps/jobs/pre-deploy.ts'
import type { Context } from '../context.ts'
import { fitted } from '../output/fit.ts'
import type { Tint } from '../output/paint.ts'
import { bar } from '../output/progress.ts'
import { plain, stamp } from '../output/text.ts'
import { flagsFor, type RolloutRef, readRollout } from './find.ts'
import { describeFailure, EVERY_STAGE, type Failure, type StageWording, watchHostStages } from './host-stages.ts'
import { watchQuorum } from './quorum-watch.ts'
import { pausedHint, reasonsOf } from './reasons.ts'

export const PAUSED = 4
export const ROLLED_BACK = 3
/** The exit code for each final phase of a followed rollout. */
const EXIT_CODE_BY_PHASE: Partial<Record<RolloutPhase, number>> = { done: 0, aborted: 1, 'rolled-back': ROLLED_BACK }

/**
 * How long to keep trying to reconnect. During a self-upgrade, the daemon is down for several seconds while the rollout
 * continues.
 */
const RECONNECT_FOR_MS = 60_000
const RETRY_MS = 500

export const phaseTint = (phase: RolloutPhase): Tint => {
  switch (phase) {
    case 'done':
      return 'green'
    case 'canary':
    case 'rolling':
    case 'soaking':
      return 'cyan'
    case 'paused':
    case 'reversing':
      return 'yellow'
    case 'rolled-back':
    case 'aborted':
      return 'red'
    case 'idle':
      return 'dim'
  }
}

/** A command's own text output for a rollout's progress. JSON output is the same for all commands. */
export interface Report extends View {
  readonly wording: StageWording
  /** What to call the pre-deploy command, if not by the name of its setting. */
  readonly command?: string
  /** Reports a rollout that has started and that the command does not wait for (--detach). */
  detach(status: RolloutStatusView): void
  /** Reports the rollout's outcome. `code` is the command's exit code. */
  conclude(status: RolloutStatusView, code: number, failures: readonly Failure[]): Promise<void> | void
  /**
   * Reports that only offline devices remain to be updated. If this method is defined, the command calls it and exits
   * instead of waiting for the devices, which may be away for weeks.
   */
  leave?(status: RolloutStatusView, devices: readonly string[], failures: readonly Failure[]): void
}

export interface Followed extends RolloutRef {
  /** Prints the progress. Defaults to the format of the `rollout` commands. */
  readonly report?: Report | undefined
  /** The sequence number of the rollout to follow, or undefined for the newest. */
  readonly generation: number | undefined
  /** Stop following with exit code 4 if the rollout is paused. */
  readonly untilPaused: boolean
  /** A final phase other than `done` that the caller expects, and that is not reported as a failure. */
  readonly wanted?: RolloutPhase
}

/** Shows a rollout until it ends, and returns the exit code: 0 done, 1 aborted, 3 rolled back, 4 paused. */
export async function follow(context: Context, followed: Followed): Promise<number> {
  const report = reportOr(context, followed.report)
  const ended = new AbortController()
  let offline: readonly string[] | undefined
  const stages = watchHostStages(context, report.wording, report.note, names => {
    if (followed.report?.leave === undefined) return
    offline = names
    ended.abort()
  })
  const quorum = context.json ? undefined : watchQuorum(context, followed.group, report.note, ended.signal)
  const showPreDeploy = context.json ? undefined : followPreDeploy(context, report.note, report.command)
  let { generation, app } = followed
  /** The time at which the status stream disconnected. Undefined while connected, even if no updates arrive. */
  let lostAt: number | undefined

  /** Follows the status stream and returns the outcome, or undefined if the stream ends before the rollout does. */
  const watch = async (): Promise<Outcome | undefined> => {
    const params = { group: followed.group }
    try {
      for await (const status of context.client.updates(
        'GET /v1/rollouts/:group/watch',
        { params, query: { app } },
        ended.signal,
      )) {
        lostAt = undefined
        const shown = (await quorum?.update(status)) ?? status
        // If the group had no rollout yet, follow the first one that starts.
        if (status.phase !== 'idle') generation ??= status.generation
        app ??= status.app
        if (status.generation < (generation ?? 0)) continue // the daemon has not seen the submitted plan yet
        const outcome = outcomeOf(status, generation ?? status.generation, followed.untilPaused)
        await showPreDeploy?.(status)
        await (outcome === undefined ? stages.pollUnlessPaused : stages.poll)(status)
        report.show(shown)
        if (outcome !== undefined) return outcome
      }
      return undefined
    } finally {
      lostAt ??= performance.now()
    }
  }

  try {
    for (;;) {
      const watched = await watch().catch((error: unknown) => {
        if (offline !== undefined && !context.signal.aborted) return undefined
        const away = error instanceof FleetError && error.code === 'unavailable'
        if (!away || context.signal.aborted || performance.now() - lostAt! > RECONNECT_FOR_MS) throw error
        return undefined
      })
      const last = watched === undefined && offline !== undefined ? await readRollout(context, followed) : undefined
      const outcome =
        last === undefined ? watched : outcomeOf(last, generation ?? last.generation, followed.untilPaused)
      if (outcome?.superseded === true) throw supersededError(outcome.status)
      if (outcome !== undefined) {
        const isWanted = outcome.status.phase === followed.wanted
        const code = isWanted ? 0 : outcome.code
        await report.conclude(outcome.status, code, isWanted ? [] : stages.failures())
        return code
      }
      if (last !== undefined) {
        report.show(last)
        followed.report?.leave?.(last, offline!, stages.failures())
        return last.phase === 'reversing' && followed.wanted !== 'rolled-back' ? ROLLED_BACK : 0
      }
      await wait(RETRY_MS, undefined, { signal: context.signal })
    }
  } catch (error) {
    if (context.signal.aborted)
      context.hint(
        `The rollout continues; follow it with: fleetctl rollout status ${flagsFor({ ...followed, app })} --watch`,
      )
    throw error
  } finally {
    ended.abort()
    stages.stop()
  }
}

interface Outcome {
  readonly code: number
  readonly status: RolloutStatusView
  readonly superseded: boolean
}

function outcomeOf(status: RolloutStatusView, generation: number, untilPaused: boolean): Outcome | undefined {
  if (status.generation > generation) return { code: 1, status, superseded: true }
  if (status.phase === 'paused' && untilPaused) return { code: PAUSED, status, superseded: false }
  const code = EXIT_CODE_BY_PHASE[status.phase]
  return code === undefined ? undefined : { code, status, superseded: false }
}

interface View {
  show(status: RolloutStatusView): void
  /** Prints a permanent line above the status. */
  note(line: string): void
}

/**
 * Creates the status display. On a terminal, it redraws the status in place. For a file or pipe, it prints one line per
 * change, and does not repeat a reason.
 */
function createView(context: Context): View {
  if (context.json) return { show: context.emit, note: () => undefined }
  if (!context.live) {
    let last: RolloutStatusView | undefined
    const notes = new Set<string>()
    const show = (full: RolloutStatusView): void => {
      const status = withoutNotedFailure(full, notes)
      if (last === undefined || oneLine(status) !== oneLine(last))
        context.print(oneLine(status.reason === last?.reason ? { ...status, reason: '' } : status))
      last = status
    }
    const note = (line: string): void => {
      notes.add(line)
      context.print(line)
    }
    return { show, note }
  }
  let drawn: string[] = []
  const redraw = (above: string[], lines: string[]): void => {
    const up = drawn.length === 0 ? '' : `\x1b[${drawn.length}A\x1b[J`
    context.terminal.stdout.write(`${up}${[...above, ...lines].join('\n')}\n`)
    drawn = lines
  }
  return {
    show: status => redraw([], draw(status, context)),
    note: line => redraw([fitted(line, context.width)], drawn),
  }
}

/** Shortens "HOST failed: REASON" to "HOST failed" if one of that host's lines in `notes` has given the reason. */
function withoutNotedFailure(status: RolloutStatusView, notes: ReadonlySet<string>): RolloutStatusView {
  const { cause, reason } = status
  if (cause?.code !== 'host-failed' || cause.detail === '') return status
  const isNoted = [...notes].some(line => line.startsWith(`${cause.name}: `) && line.includes(plain(cause.detail)))
  return isNoted ? { ...status, reason: reason.replace(`: ${cause.detail}`, '') } : status
}

/** The label for the hosts that hold a permit. */
const permitLabel = (strategy: RolloutStatusView['strategy']): string =>
  strategy === 'surge' ? 'being replaced now' : 'down now'

/** Formats the numbers of hosts that a rollout skipped or gave up as lost, such as ", 2 passed over, 1 written off". */
export const skippedText = ({ passedOver = 0, writtenOff = 0 }: RolloutStatusView): string =>
  `${passedOver === 0 ? '' : `, ${passedOver} passed over`}${writtenOff === 0 ? '' : `, ${writtenOff} written off`}`

export function oneLine(status: RolloutStatusView): string {
  const { group, generation, phase, image, total, ok, failed, pending, permits, strategy } = status
  const reason = reasonsOf(status)
  const down =
    permits.length === 0 ? '' : `; ${permitLabel(strategy)}: ${permits.map(permit => permit.name).join(', ')}`
  const why = reason === '' ? '' : `; ${reason}`
  return plain(
    `${group} generation ${generation} ${phase}: ${image?.version ?? '-'} on ${ok} of ${total}, ${failed} failed, ${pending} pending${skippedText(status)}${down}${why}`,
  )
}

/** Formats a rollout's status as lines. Each must fit the terminal, as the live view counts them to move the cursor. */
export function draw(status: RolloutStatusView, { paint, width }: Context): string[] {
  const { group, generation, phase, image, total, ok, failed, pending, permits, waves } = status
  const reason = reasonsOf(status)
  const head = plain(`${group}  generation ${generation}  ${image?.version ?? '-'}`)
  const down = permits.map(permit => `${permit.name} (permit ${permit.token})`).join(', ')
  const lines = [
    `${head}  ${paint(phaseTint(phase), phase)}`,
    `${paint(failed > 0 ? 'yellow' : 'green', bar(total === 0 ? 0 : ok / total))} ${ok} of ${total} ok, ${failed} failed, ${pending} pending${skippedText(status)}`,
    ...waves.map((wave, at) =>
      plain(`wave ${at + 1}: ${wave.ok} of ${wave.nodes} ok, ${wave.state}${untilText(wave.until)}`),
    ),
    plain(`${permitLabel(status.strategy)}: ${down || 'none'}`),
    ...(reason === '' ? [] : [plain(`reason: ${reason}`)]),
  ]
  return fitted(lines.join('\n'), width, 'hard').split('\n')
}

const untilText = (until: number | null): string => (until === null ? '' : ` until ${stamp(until)}`)

const supersededError = ({ group, generation }: RolloutStatusView): FleetError =>
  new FleetError(
    'conflict',
    `the rollout was superseded by generation ${generation} of group ${group}; see: fleetctl rollout list`,
    { detail: { generation } },
  )

export function reportOr(context: Context, report: Report | undefined): Report {
  const { json, terminal, print, live, hint } = context
  if (report !== undefined && !json) return report
  return {
    ...createView(context),
    wording: EVERY_STAGE,
    detach(status) {
      context.show(status, () => oneLine(status))
      hint(`Follow it with: fleetctl rollout status ${flagsFor(status)} --watch`)
    },
    conclude(status, code, failures) {
      const { group, generation, phase, image, ok, total } = status
      for (const line of failures.flatMap(describeFailure)) terminal.stderr.write(`${line}\n`)
      if (live && code === 0)
        print(`done: ${image?.version ?? 'the image'} runs on ${ok} of ${total}${skippedText(status)}`)
      if (json || code === 0) return
      const isExplained =
        status.cause?.code === 'host-failed' && failures.some(({ name }) => name === status.cause?.name)
      const reason = reasonsOf(isExplained ? { ...status, reason: '' } : status)
      const why = reason === '' ? '' : `: ${reason}`
      terminal.stderr.write(
        plain(
          `fleetctl: rollout: generation ${generation} of group ${group} ${phase === 'rolled-back' ? 'was rolled back' : `is ${phase}`}${why}`,
        ) + '\n',
      )
      if (code === PAUSED) hint(pausedHint(status))
    },
  }
}
