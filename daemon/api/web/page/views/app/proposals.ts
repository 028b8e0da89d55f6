// The actions that an app's buttons offer, each in the words of its confirmation.
import { type Action, isGoingForward, revisionOf, wavesOverIn } from '../../../../../../protocol/api/page-actions.ts'
import type { AppView, RolloutStatusView } from '../../../../../../protocol/index.ts'
import { isRollingOut, previousRelease } from '../../apps.ts'
import { releaseOf } from '../../format.ts'

export interface Proposal {
  readonly button: string
  readonly question: string
  readonly effect: string
  readonly action: Action
  /** The app as it was when the button was pressed. */
  readonly seen: string
  /** Set if the action is an order for the rollout in progress, which one key can sign. Otherwise it is a plan. */
  readonly isOrder?: true
}

const nameOf = ({ app, group }: AppView): string => `${app} in group ${group}`

export const rollbackTo = (app: AppView, image: AppView['earlier'][number]): Proposal => ({
  button: 'Roll back',
  question: `Roll ${nameOf(app)} back to ${releaseOf(app.app, image)}?`,
  effect: 'Its hosts return to the files, settings and secrets of that release. Its data stays as it is.',
  action: { verb: 'rollback', to: image.digest },
  seen: revisionOf(app),
})

/** `status` is that of the app's rollout, if it has one in progress. */
export function proposalsFor(app: AppView, status: RolloutStatusView | undefined): Proposal[] {
  if (isGoingForward(app)) return duringRollout(app, status)
  if (isRollingOut(app) || app.target === null) return []
  const seen = revisionOf(app)
  const previous = previousRelease(app)
  const rollback = previous === null ? [] : [rollbackTo(app, previous)]
  const proposal = (button: string, action: Action, effect: string): Proposal => ({
    button,
    question: `${button} ${nameOf(app)}?`,
    effect,
    action,
    seen,
  })
  const replicas = app.placement?.replicas ?? Math.max(1, app.hosts.length)
  if (app.stopped !== undefined)
    return [
      proposal('Start', { verb: 'start' }, `It runs ${releaseOf(app.app, app.stopped)} again, on the same hosts.`),
    ]
  return [
    proposal('Restart', { verb: 'restart' }, 'Its hosts restart it in turn, as in a deploy.'),
    ...rollback,
    proposal(
      'Scale',
      { verb: 'scale', replicas },
      'The replicas that remain are not restarted. The next deploy sets the number from its deploy file again.',
    ),
    proposal('Stop', { verb: 'stop' }, 'It serves nothing until you start it again. It keeps its hosts and its data.'),
  ]
}

function duringRollout(app: AppView, status: RolloutStatusView | undefined): Proposal[] {
  const common = { seen: revisionOf(app), isOrder: true } as const
  const release = releaseOf(app.app, app.rollout!.image)
  const proposals: Proposal[] = []
  const hasStageAhead = status?.waves.some(({ state }) => state === 'waiting' || state === 'soaking')
  if (status !== undefined && status.phase !== 'paused' && (hasStageAhead || status.phase !== 'rolling'))
    proposals.push({
      ...common,
      button: 'Promote',
      question: `Promote ${release} of ${nameOf(app)}?`,
      effect: 'The rollout goes on to its next hosts, without waiting for its canaries, wave or soak time.',
      action: { verb: 'promote', wavesOver: wavesOverIn(status) },
    })
  if (app.target !== null)
    proposals.push({
      ...common,
      button: 'Roll back',
      question: `Undo the rollout of ${release} of ${nameOf(app)}?`,
      effect: `The hosts that it has reached return to ${releaseOf(app.app, app.target)}.`,
      action: { verb: 'rollback' },
    })
  return proposals
}

/** The command that saves the plan of an action for other operators to sign. */
export function signCommand({ app, group }: Pick<AppView, 'app' | 'group'>, action: Action): string {
  const more = 'replicas' in action ? ` ${action.replicas}` : 'to' in action ? ` --to ${action.to?.slice(0, 12)}` : ''
  return `fleetctl ${action.verb} ${app}${more} --group ${group} --sign plan.signed`
}
