import type { HostStage, RolloutHost, RolloutStatusView } from '../../protocol/api/index.ts'
import { AGENT_LAYER } from '../../protocol/rollouts/agent.ts'
import { STAGE_LABELS } from '../../protocol/rollouts/diagnosis.ts'
import { hasSucceeded } from '../../protocol/rollouts/jobs.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'

const POLL_MS = 500
/**
 * The duration above which a status poll counts as slow. Each poll makes the daemon query dozens of hosts, which can
 * delay the rollout. After a slow poll, fleetctl therefore pauses for PAUSE_FACTOR * (duration - SLOW_POLL_MS).
 */
const SLOW_POLL_MS = 250
const PAUSE_FACTOR = 8
const MAX_PAUSE_MS = 15_000
/**
 * How long a host must stay in one stage before an explanation is printed. Also the minimum time between explanations.
 */
const EXPLAIN_AFTER_MS = 10_000

/** The interval between "still ..." lines in brief output, for a host that stays in a stage other than `waiting`. */
const STILL_BUSY_MS = 30_000

/** The interval between lines about a host that is silent because it reboots. */
const STILL_REBOOTING_MS = 30_000

/** The maximum number of hosts whose program output is quoted when the program first exits. */
const MAX_QUOTED_EXITS = 3

/** The stages whose reasons already say what the host is doing or why, and so need no label. */
const SELF_EXPLANATORY: readonly HostStage[] = ['fetching', 'draining', 'starting', 'reverting']

export interface StageWording {
  /** Leaves out the stages that pass quickly, and hosts that only wait for their turn. */
  readonly brief: boolean
  /** The label to print when a host enters a stage, for each stage whose start is reported. */
  readonly entered: Readonly<Partial<Record<HostStage, string>>>
  /** Replaces a host's own explanation of a slow stage. */
  readonly slow?: Readonly<Partial<Record<HostStage, string>>>
  readonly done: string
}

export const EVERY_STAGE: StageWording = { brief: false, entered: STAGE_LABELS, done: 'done' }

type Rollout = Pick<RolloutStatusView, 'group' | 'app' | 'generation' | 'preDeploy'> &
  Partial<Pick<RolloutStatusView, 'permits' | 'strategy'>>

export interface Failure {
  readonly name: string
  readonly reason: string
  /** The last lines that the program wrote. */
  readonly output: string
}

/** Reports each stage that a host enters while a rollout is followed. An older daemon reports no stages. */
export interface HostStages {
  /** Prints new host stages now, and keeps polling this rollout in the background. Never rejects. */
  poll(rollout: Rollout): Promise<void>
  /** Like `poll`, but does nothing during the pause after a slow poll. */
  pollUnlessPaused(rollout: Rollout): Promise<void>
  failures(): Failure[]
  stop(): void
}

interface Seen {
  seq: number
  outcome: RolloutHost['outcome']
  detail: string
  printedAt: number
}

/**
 * Creates the reporter of host stages. The reporter calls `onOffline` with the devices' names once the rollout is
 * waiting only for offline devices.
 */
export function watchHostStages(
  { client }: Context,
  wording: StageWording,
  print: (line: string) => void,
  onOffline?: (names: readonly string[]) => void,
): HostStages {
  const seen = new Map<string, Seen>()
  const failures = new Map<string, Failure>()
  /** The program's output at its first exit, by node id. */
  const exits = new Map<string, string>()
  let latest = Promise.resolve()
  let timer: NodeJS.Timeout | undefined
  let pausedUntil = 0
  let isStopped = false
  /** The last time that any host was seen in a stage other than `waiting`. */
  let busyAt = performance.now()

  /** Explains why a host is still in its stage. Brief output omits failing checks, which the failure report covers. */
  function explanationOf({ stage, reason }: RolloutHost['steps'][number]): string | undefined {
    if (wording.slow?.[stage] !== undefined) return wording.slow[stage]
    if (reason === '' || (wording.brief && (stage === 'checking' || stage === 'reverting'))) return undefined
    if (SELF_EXPLANATORY.includes(stage)) return reason
    if (!wording.brief || stage !== 'waiting') return `${STAGE_LABELS[stage]}: ${reason}`
    return performance.now() - busyAt > EXPLAIN_AFTER_MS ? `waiting: ${reason}` : undefined
  }

  /**
   * Reports the first exit of a host's program. Omits the program's output if the same output was already printed for
   * another host.
   */
  function reportFirstExit({ node, name, firstExit }: RolloutHost): void {
    if (firstExit === undefined || exits.has(node)) return
    const { reason, output } = firstExit
    const quoted = [...exits.values()].includes(output) || exits.size >= MAX_QUOTED_EXITS ? [] : quoteOutput(output)
    exits.set(node, output)
    for (const line of [`${name}: ${reason}`, ...quoted]) print(plain(line))
  }

  function report(host: RolloutHost, rollout: Rollout): void {
    const { node, name, steps, problem, failure, outcome } = host
    const last = seen.get(node) ?? { seq: 0, outcome: 'pending', detail: '', printedAt: performance.now() }
    seen.set(node, last)
    const say = (text: string): void => {
      last.printedAt = performance.now()
      print(plain(`${name}: ${text}`))
    }
    const current = steps.at(-1)
    // A host that retries after hitting the same problem goes through the same stages. Do not print those stages again.
    const isRetrying = problem !== null && problem === last.detail
    for (const { seq, stage } of steps) {
      if (seq <= last.seq || isRetrying) continue
      if (stage === 'reverting') reportFirstExit(host)
      last.printedAt = performance.now()
      if (wording.entered[stage] !== undefined) say(wording.entered[stage])
    }
    reportFirstExit(host)
    if (outcome === 'pending' && current !== undefined && current.stage !== 'waiting') busyAt = performance.now()
    last.seq = Math.max(last.seq, current?.seq ?? 0)
    const isStuck = outcome === 'pending' && performance.now() - last.printedAt > EXPLAIN_AFTER_MS
    const detail = problem ?? (isStuck && current !== undefined ? explanationOf(current) : undefined) ?? last.detail
    if (detail !== last.detail) say(problem === null ? detail : `${problem}; retrying`)
    else if (isStuck && problem === null && (current?.stage === 'fetching' || current?.stage === 'unpacking'))
      say(stillText(current.stage, host, wording))
    else if (
      isStuck &&
      wording.brief &&
      current !== undefined &&
      current.stage !== 'waiting' &&
      performance.now() - last.printedAt > STILL_BUSY_MS
    )
      say(stillText(current.stage, host, wording))
    else if (isStuck && performance.now() - last.printedAt > STILL_REBOOTING_MS && awaitsReboot(host, rollout))
      say(rollout.app === AGENT_LAYER ? 'waiting for fleetd to restart' : 'waiting for the host to reboot')
    last.detail = detail
    if (outcome !== last.outcome) say(outcomeText(host, wording))
    last.outcome = outcome
    if (failure !== null) failures.set(node, { name, ...failure })
  }

  async function once(rollout: Rollout): Promise<void> {
    const { group, app, generation, preDeploy } = rollout
    clearTimeout(timer)
    if (isStopped) return
    const began = performance.now()
    const answer = await client
      .call('GET /v1/rollouts/:group/hosts', { params: { group }, query: { app } })
      .catch(() => undefined)
    if (isStopped) return
    const hosts = answer?.generation === generation ? answer.hosts : []
    // Count a running or failed pre-deploy command as activity, so that hosts waiting for it are not reported as stuck.
    if (preDeploy !== undefined && (preDeploy.end === null || !hasSucceeded(preDeploy.end))) busyAt = performance.now()
    for (const host of hosts) report(host, rollout)
    const offline = hosts.filter(({ awaitedOffline }) => awaitedOffline).map(({ name }) => name)
    if (offline.length > 0) onOffline?.(offline)
    const pauseMs = Math.min(MAX_PAUSE_MS, PAUSE_FACTOR * (performance.now() - began - SLOW_POLL_MS))
    pausedUntil = performance.now() + pauseMs
    timer = setTimeout(poll, Math.max(POLL_MS, pauseMs), rollout)
  }

  function poll(rollout: Rollout): Promise<void> {
    latest = latest.then(() => once(rollout))
    return latest
  }

  return {
    poll,
    async pollUnlessPaused(rollout) {
      await latest
      if (performance.now() >= pausedUntil) await poll(rollout)
    },
    failures: () => [...failures].flatMap(([node, failure]) => (seen.get(node)?.outcome === 'failed' ? [failure] : [])),
    stop() {
      isStopped = true
      clearTimeout(timer)
    },
  }
}

/** Whether a host is due to reboot and has not reported back. A host that is down reports no steps. */
function awaitsReboot({ node, steps }: RolloutHost, { permits = [], strategy }: Rollout): boolean {
  if (strategy === 'surge' || (steps.length > 0 && steps.at(-1)?.stage !== 'starting')) return false
  return permits.some(permit => permit.node === node && Date.now() < (permit.rebootBy ?? 0))
}

function stillText(stage: HostStage, { fetched }: RolloutHost, { slow }: StageWording): string {
  const share = stage === 'fetching' && fetched !== undefined ? `, ${Math.floor(fetched * 100)}%` : ''
  return `still ${slow?.[stage] ?? STAGE_LABELS[stage]}${share}`
}

function outcomeText({ outcome, passedOver }: RolloutHost, { done }: StageWording): string {
  if (passedOver === true) return 'passed over, because the host left the fleet or stayed down'
  return outcome === 'ok' ? done : outcome === 'pending' ? 'rolled back' : outcome
}

export function describeFailure({ name, reason, output }: Failure): string[] {
  return [`${name} failed: ${reason}`, ...quoteOutput(output)].map(plain)
}

/** Formats a program's output as a quotation. Lines that repeat because of a crash loop are shown only once. */
function quoteOutput(output: string): string[] {
  if (output === '') return ['  the program wrote nothing']
  const lines = output.split('\n').map(line => `  | ${line.replace(/\r$/, '')}`)
  for (let period = 1; period <= lines.length / 2; period++)
    if (lines.slice(period).every((line, at) => line === lines[at])) return [...lines.slice(-period), '  (repeated)']
  return lines
}
