// Reports a rollout's progress and outcome in terms of the app and its hosts.

import { setTimeout as sleep } from 'node:timers/promises'
import { type AppHost, type AppView, isStop, isUndeployment, type RolloutStatusView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { plain, plural } from '../../output/text.ts'
import { flagsFor } from '../../rollouts/find.ts'
import { PAUSED, type Report, skippedText } from '../../rollouts/follow.ts'
import { imageName } from '../../rollouts/go-back.ts'
import { describeFailure, type Failure } from '../../rollouts/host-stages.ts'
import { delayOf, pausedHint, reasonsOf } from '../../rollouts/reasons.ts'
import { findApp } from '../group.ts'
import { listed, warn } from './preflight.ts'

/** The maximum number of unhealthy hosts listed after a rollback. */
const MAX_LISTED = 5
/** The longest wait for devices to finish rolling back under a local plan. */
const MAX_RECOVERY_MS = 30_000
const POLL_MS = 500

/** `run` is the deploy of a one-shot app, and `update` gives an app new secrets. */
export type Action =
  | 'deploy'
  | 'run'
  | 'rollback'
  | 'restart'
  | 'stop'
  | 'start'
  | 'update'
  | 'scaling'
  | 'move'
  | 'removal'
  | 'local plan'

/** To a host, a stop or a removal is the start of a release that runs nothing. */
const STOPPING: Report['wording'] = { brief: true, entered: {}, slow: { starting: 'stopping' }, done: 'stopped' }
const WORDINGS: Partial<Record<Action, Report['wording']>> = {
  stop: STOPPING,
  removal: STOPPING,
  run: { brief: true, entered: {}, done: 'completed' },
}

export const announce = (context: Context, text: string): void => (context.json ? undefined : context.say(plain(text)))

export function appReport(context: Context, app: string, action: Action): Report {
  const say = (line: string): void => announce(context, line)
  const complain = (line: string): void => void context.terminal.stderr.write(`${line}\n`)
  const subjectOf = ({ image }: RolloutStatusView): string =>
    `the ${action} of ${action === 'deploy' || action === 'run' ? (image?.version ?? app) : app}`
  let lastDelay = ''
  return {
    wording: WORDINGS[action] ?? {
      brief: true,
      entered: { starting: 'starting', reverting: 'rolling back' },
      done: 'healthy',
    },
    ...(action === 'run' && { command: 'the command' }),
    note: context.say,
    show(status) {
      const delay = delayOf(status)
      if (delay !== '' && delay !== lastDelay) say(`${app}: ${delay}`)
      lastDelay = delay
    },
    detach(status) {
      say(`${subjectOf(status)} has started`)
      context.hint(`Follow it with: fleetctl rollout status ${flagsFor(status)} --watch`)
    },
    leave(status, devices, failures) {
      failureOf(status, failures).forEach(complain)
      const back = action === 'rollback' ? 'has started' : 'is being rolled back'
      const state = status.phase === 'reversing' ? back : `has reached ${status.ok} of ${plural(status.total, 'host')}`
      const text = `${subjectOf(status)} ${state}, and will continue automatically when these offline devices reconnect: ${listed(devices)}`
      if (context.json) warn(context, text)
      else say(text)
      context.hint(`See how far behind each device is with: fleetctl status ${app}`)
    },
    async conclude(status, code, failures) {
      const { phase } = status
      if (code === 0 && phase === 'rolled-back') return (await healthOf(context, app, status)).lines.forEach(say)
      const failure = failureOf(status, failures)
      failure.forEach(complain)
      if (code === 0) return say(successOf(app, action, status))
      const isExplained = failure.length > 0 && (status.cause?.code ?? 'host-failed') === 'host-failed'
      const reason = reasonsOf(isExplained ? { ...status, reason: '' } : status)
      const back = phase === 'rolled-back' ? await healthOf(context, app, status) : undefined
      const ending =
        back?.isDown === true && !failedInPreDeploy(status)
          ? 'failed, and the earlier release has not recovered'
          : endingOf(app, status)
      complain(plain(`fleetctl: ${subjectOf(status)} ${ending}${reason && `: ${reason}`}`))
      back?.lines.map(plain).forEach(complain)
      if (code === PAUSED) context.hint(pausedHint(status))
    },
  }
}

/** Describes the failure that ended the rollout, including the program's output, and names any other failed hosts. */
function failureOf({ cause, reason }: RolloutStatusView, failures: readonly Failure[]): string[] {
  const name = (cause?.code === 'host-failed' ? cause.name : undefined) ?? failures[0]?.name
  if (name === undefined) return cause?.code === 'no-host' || cause?.code === 'hosts-lost' ? [plain(reason)] : []
  const first = failures.find(failure => failure.name === name)
  const others = failures.filter(failure => failure !== first).map(failure => failure.name)
  return [
    ...(first === undefined ? [plain(`${name} failed: ${cause?.detail}`)] : describeFailure(first)),
    ...(others.length === 0 ? [] : [plain(`${listed(others)} failed too`)]),
  ]
}

function successOf(app: string, action: Action, status: RolloutStatusView): string {
  const { image, ok, total, failed } = status
  const hosts = `${ok === total ? '' : `${ok} of `}${plural(total, 'host')}${failed === 0 ? '' : `, ${failed} failed`}${skippedText(status)}`
  if (action === 'run') return `${image?.version ?? app} has run`
  if (isStop(image?.version ?? null)) return `${app} is stopped on ${hosts}`
  if (action === 'removal') return `${app} was removed from ${hosts}`
  return `${image?.version ?? app} ${action === 'restart' ? 'was restarted' : 'runs'} on ${hosts}`
}

const failedInPreDeploy = ({ cause }: RolloutStatusView): boolean => cause?.code === 'pre-deploy-failed'

function endingOf(app: string, status: RolloutStatusView): string {
  const { phase, stopped } = status
  if (failedInPreDeploy(status)) return 'stopped before any host changed'
  if (stopped === true)
    return `failed; there is no earlier release to go back to, so ${app} is stopped; see "fleetctl logs ${app}"`
  return phase === 'paused' ? 'is paused' : phase === 'aborted' ? 'was aborted' : 'was rolled back'
}

const isRecovering = ({ reachable, lastSeen, standing, health }: AppHost): boolean =>
  reachable &&
  lastSeen === undefined &&
  (standing === undefined ? health !== 'passing' : standing.state === 'converging')

/**
 * Reads an app's status after a rollback. Under a local plan the voters do not know which devices are updating, so the
 * rollout can end before those are back. Waits for the online ones until the plan's deadline.
 */
async function appAfterRollback(context: Context, name: string, group: string): Promise<AppView | undefined> {
  for (const start = performance.now(); ; await sleep(POLL_MS, undefined, { signal: context.signal })) {
    const app = await findApp(context, name, group, true)
    if (app?.target == null || app.rollout?.local !== true || !app.hosts.some(isRecovering)) return app
    if (performance.now() - start >= Math.min(app.pace?.deadline ?? MAX_RECOVERY_MS, MAX_RECOVERY_MS)) return app
  }
}

/**
 * Describes the health of the release that a rollback restored. Never rejects, so that a failed lookup does not change
 * the command's exit code.
 */
async function healthOf(
  context: Context,
  name: string,
  status: RolloutStatusView,
): Promise<{ lines: string[]; isDown?: boolean }> {
  const app = await appAfterRollback(context, name, status.group).catch(() => undefined)
  if (app?.target == null) return { lines: [`the health of ${name} is unknown; see "fleetctl status ${name}"`] }
  if (isUndeployment(app.target.version)) return { lines: [`${name} is undeployed again`] }
  if (app.stopped !== undefined) return { lines: [`${name} stays stopped`] }
  const hosts = app.hosts.filter(({ standing }) => standing?.state !== 'unselected')
  const back = `${imageName(app.target)} is ${failedInPreDeploy(status) ? 'still in place' : 'back'}`
  if (app.healthy > 0 && app.healthy === hosts.length)
    return { lines: [`${back} and healthy on ${plural(hosts.length, 'host')}`] }
  const lines = [
    `${back}, but healthy on only ${app.healthy} of ${plural(hosts.length, 'host')}`,
    ...hosts.flatMap(host => (host.problem === null ? [] : [`  ${host.name}: ${host.problem}`])).slice(0, MAX_LISTED),
  ]
  return { lines, isDown: hosts.some(({ health }) => health === 'failing') || app.healthy === 0 }
}
