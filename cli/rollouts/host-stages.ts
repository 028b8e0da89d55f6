import type { HostStage, RolloutHost } from '../../protocol/api/index.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'

const POLL_MS = 500
/**
 * Each poll makes the daemon ask dozens of hosts. One that takes longer than this has met busy or silent hosts, and is
 * followed by a pause of `PAUSE_FACTOR` times the excess, so that watching does not slow the rollout down.
 */
const SLOW_POLL_MS = 250
const PAUSE_FACTOR = 8
const MAX_PAUSE_MS = 15_000
/** A host that stays in one stage has its reason printed after this long, and no more often. */
const EXPLAIN_AFTER_MS = 10_000

const LABELS: Readonly<Record<HostStage, string>> = {
  fetching: 'fetching',
  unpacking: 'unpacking',
  waiting: 'waiting for a permit',
  draining: 'draining',
  starting: 'starting',
  checking: 'checking',
  reverting: 'rolling back',
}

export interface Failure {
  readonly name: string
  readonly reason: string
  /** The last lines that the program wrote. */
  readonly output: string
}

/** Reports each stage that a host enters while a rollout is followed. An older daemon reports no stages. */
export interface HostStages {
  /** Catches up now, and keeps polling for this generation. Never rejects. */
  poll(generation: number): Promise<void>
  /** Like `poll`, but does nothing during the pause after a slow poll. */
  pollUnlessPaused(generation: number): Promise<void>
  failures(): Failure[]
  stop(): void
}

interface Seen {
  seq: number
  outcome: RolloutHost['outcome']
  detail: string
  printedAt: number
}

export function watchHostStages({ client }: Context, group: string, print: (line: string) => void): HostStages {
  const seen = new Map<string, Seen>()
  const failures = new Map<string, Failure>()
  let latest = Promise.resolve()
  let timer: NodeJS.Timeout | undefined
  let pausedUntil = 0
  let isStopped = false

  function report(host: RolloutHost): void {
    const { node, name, steps, problem, failure, outcome } = host
    const last = seen.get(node) ?? { seq: 0, outcome: 'pending', detail: '', printedAt: 0 }
    seen.set(node, last)
    const say = (text: string): void => {
      last.printedAt = performance.now()
      print(plain(`${name}: ${text}`))
    }
    const current = steps.at(-1)
    // While it retries, the same stages come round again.
    const isRetrying = problem !== null && problem === last.detail
    for (const { seq, stage } of steps) if (seq > last.seq && !isRetrying) say(LABELS[stage])
    last.seq = Math.max(last.seq, current?.seq ?? 0)
    const isStuck = outcome === 'pending' && performance.now() - last.printedAt > EXPLAIN_AFTER_MS
    const detail = problem ?? (isStuck && current?.reason ? `${LABELS[current.stage]}: ${current.reason}` : last.detail)
    if (detail !== last.detail) say(problem === null ? detail : `${problem}; retrying`)
    else if (isStuck && problem === null && (current?.stage === 'fetching' || current?.stage === 'unpacking'))
      say(`still ${LABELS[current.stage]}`)
    last.detail = detail
    if (outcome !== last.outcome) say(outcomeText(host))
    last.outcome = outcome
    if (failure !== null && outcome === 'failed') failures.set(node, { name, ...failure })
  }

  async function once(generation: number): Promise<void> {
    clearTimeout(timer)
    if (isStopped) return
    const began = performance.now()
    const answer = await client.call('GET /v1/rollouts/:group/hosts', { params: { group } }).catch(() => undefined)
    if (isStopped) return
    if (answer?.generation === generation) answer.hosts.forEach(report)
    const pauseMs = Math.min(MAX_PAUSE_MS, PAUSE_FACTOR * (performance.now() - began - SLOW_POLL_MS))
    pausedUntil = performance.now() + pauseMs
    timer = setTimeout(poll, Math.max(POLL_MS, pauseMs), generation)
  }

  function poll(generation: number): Promise<void> {
    latest = latest.then(() => once(generation))
    return latest
  }

  return {
    poll,
    async pollUnlessPaused(generation) {
      await latest
      if (performance.now() >= pausedUntil) await poll(generation)
    },
    failures: () => [...failures.values()],
    stop() {
      isStopped = true
      clearTimeout(timer)
    },
  }
}

function outcomeText({ outcome, passedOver }: RolloutHost): string {
  if (passedOver === true) return 'passed over, as it left or stayed down'
  return outcome === 'ok' ? 'done' : outcome === 'pending' ? 'rolled back' : outcome
}

export function describeFailure({ name, reason, output }: Failure): string[] {
  const lines =
    output === '' ? ['  the program wrote nothing'] : output.split('\n').map(line => `  | ${line.replace(/\r$/, '')}`)
  return [`${name} failed: ${reason}`, ...lines].map(plain)
}
