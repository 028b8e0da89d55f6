import type { Millis, NodeId } from '../../protocol/index.ts'
import type { Duties, DutyAction, DutyEffect, DutyInput, ProposerOutcome } from '../../rollout/index.ts'
import { whenNotBusy } from '../base/round-budget.ts'
import { withDeadline } from '../base/time-limit.ts'
import { createWakeTimer } from '../base/wake-timer.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { compileSelectors } from './host-labels.ts'
import type { RequirementsCache } from './placement/requirements.ts'

/** The maximum number of skipped hosts named in a log entry. */
const MAX_NAMED = 20

export const NO_ANSWER: ProposerOutcome = { type: 'no-quorum', reason: 'the proposal was not answered' }

/** A group's ledger or a local one, with this node's duties for it. */
export interface DutyLedger {
  readonly group: string
  readonly duties: Duties
  readonly requirements?: RequirementsCache | undefined
  wall(): Millis
  propose(action: DutyAction, signal: AbortSignal): Promise<ProposerOutcome>
}

/** Feeds the machine of rollout/duties, and carries out its effects. */
export interface DutyRunner {
  feed(input: DutyInput): void
  stop(): void
}

export function createDutyRunner(node: NodeContext, ledger: DutyLedger): DutyRunner {
  const stopping = new AbortController()
  const { group, duties, requirements } = ledger
  const timer = createWakeTimer(
    () => performance.now(),
    () => whenNotBusy(() => feed({ type: 'wake' })),
  )
  const logFailure = (duty: string, error: unknown): void =>
    node.log.debug({ group, duty, err: error }, "failed to carry out a voter's duty; will retry")

  function feed(input: DutyInput): void {
    if (stopping.signal.aborted) return
    const now = { monotonic: performance.now(), steady: node.now(), wall: ledger.wall() }
    for (const effect of duties.step(now, input)) perform(effect)
  }

  function perform(effect: DutyEffect): void {
    switch (effect.type) {
      case 'wakeAt':
        return timer.set(effect.at)
      case 'load': {
        const { duty, value, needs } = effect
        return void Promise.resolve(needs.requirements && requirements?.load(value))
          .then(() => compileSelectors(needs.selectors))
          .catch(error => logFailure(duty, error))
          .then(() => feed({ type: 'loaded', duty }))
      }
      case 'propose': {
        const { duty, action, timeoutMs } = effect
        return void withDeadline(stopping.signal, timeoutMs, signal => ledger.propose(action, signal))
          .catch(error => logFailure(duty, error))
          .then(outcome => feed({ type: 'answered', duty, outcome: outcome ?? NO_ANSWER }))
      }
      case 'report':
        return report(node, group, effect.action)
      case 'dismiss':
        return node.directory.members()?.dismiss(effect.node, false)
      default:
        return effect satisfies never
    }
  }

  return {
    feed,
    stop() {
      stopping.abort()
      timer.cancel()
    },
  }
}

function report({ directory, log, audit }: NodeContext, group: string, action: DutyAction): void {
  const nameOf = (node: NodeId): string => directory.find(node)?.name ?? node
  const namesOf = (nodes: readonly NodeId[]): string => nodes.map(nameOf).join(', ') || 'no host'
  switch (action.type) {
    case 'skip': {
      const { generation, nodes } = action
      const text = `rollout generation ${generation} skipped hosts that are gone and continued without them`
      return log.info({ group, generation, nodes: nodes.slice(0, MAX_NAMED).map(nameOf) }, text)
    }
    case 'assign': {
      const { app, from, to, failedOn } = action
      if (from.join() === to.join()) return log.info({ group, app }, `${app} runs steadily again`)
      const cause = failedOn === undefined ? '' : `, because it has kept failing on ${namesOf(failedOn.to)}`
      const text = `${app} is now assigned to ${namesOf(to)}, instead of ${namesOf(from)}${cause}`
      return log.info({ group, app, event: 'reassigned' }, text)
    }
    case 'lease': {
      const { app, node } = action
      return log.warn({ group, app, event: 'lease-expired' }, `the lease of ${app} on ${nameOf(node)} has expired`)
    }
    case 'stack-step': {
      const { generation, move } = action
      const text =
        move === 'begin'
          ? 'begins, since the apps that it depends on have started'
          : 'goes back, because another app of its stack deploy failed'
      return log.info({ group, generation, event: `stack-${move}` }, `rollout generation ${generation} ${text}`)
    }
    case 'finish': {
      const { app, job, node } = action
      const text = `the outcome of job ${job} of app ${app} is unknown: ${nameOf(node)} has not reported it`
      return log.warn({ group, app, job, event: 'job-lost' }, text)
    }
    case 'reclaim': {
      const { node, tokens } = action
      const freed = tokens.length === 0 ? '' : `, and freed permit ${tokens.join(', ')}`
      const text = `reclaimed ${nameOf(node)}${freed}: the host was unreachable for longer than the reclaimAfter period of group ${group}, so it is treated as gone and rollouts continue without it`
      log.warn({ group, node, tokens, event: 'reclaimed' }, text)
      audit.note({ kind: 'force-leave', subject: node, by: 'policy', text })
    }
  }
}
