// Signs the plans of a stack deploy, and submits them together.
import { setTimeout as wait } from 'node:timers/promises'
import {
  FleetError,
  type Millis,
  type Plan,
  type StackDeployView,
  type Statement,
  toDocument,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { printWarnings } from '../../output/warnings.ts'
import { ensureSpareCopy } from '../../rollouts/spare-copy.ts'
import { type Drafted, draftPlan, warnOfDelays } from '../../rollouts/start.ts'
import { signPlan } from '../../rollouts/submit.ts'
import { type Signer, signsAlone } from '../../trust/signer.ts'
import { announce } from '../deploy/report.ts'
import { departuresOf, withAppDefaults } from '../deploy/roll-out.ts'
import { mapApps, type Stack } from './find.ts'
import { followStack } from './follow.ts'
import { type Awaited, inOrder, type Step } from './steps.ts'

/** How often the plans are signed again because another app's plan has taken a generation. */
const MAX_ATTEMPTS = 32
const MAX_JITTER_MS = 200
/** How long the same plans are submitted again while their outcome is unknown, and the pause before each attempt. */
const RESUBMIT_FOR_MS = 30_000
const RESUBMIT_PAUSE_MS = 3_000

type Place = Pick<Stack, 'name' | 'group'>

/** Throws `refused` unless the key can sign a stack's plans by itself. */
export function assertSignsAlone(signer: Signer): void {
  if (signsAlone(signer)) return
  const { version, threshold } = signer.authority.policy
  throw new FleetError(
    'refused',
    `policy ${version} requires ${threshold} operators' signatures on a plan, and a stack's plans cannot be passed around; use a deployer key for the stack, or write a file for each service with "fleetctl deploy --init"`,
  )
}

/** Returns the stack's unfinished deploy, if it has one. */
export async function unfinishedDeploy(
  { client }: Context,
  { name, group }: Place,
): Promise<StackDeployView | undefined> {
  const { deploys } = await client.call('GET /v1/stacks/:group', { params: { group } })
  return deploys.find(({ stack, phase }) => stack === name && (phase === 'deploying' || phase === 'reverting'))
}

export const stillRunningError = ({ stack, phase }: StackDeployView): FleetError =>
  new FleetError(
    'conflict',
    `an earlier deploy of stack ${stack} is still ${phase === 'deploying' ? 'running' : 'being rolled back'}; wait for it to end, or see "fleetctl status ${stack}" and "fleetctl rollback ${stack}"`,
  )

/** Starts the steps, and follows them unless `detach` is set. Returns the exit code. */
export async function runSteps(
  context: Context,
  signer: Signer,
  place: Place,
  { steps, detach }: { readonly steps: readonly Step[]; readonly detach?: true | undefined },
): Promise<number> {
  const view = await submit(context, signer, place, steps)
  if (detach !== true)
    return followStack(context, view, new Map(steps.map(({ rollout }) => [rollout.layer, rollout.action])))
  if (context.json) context.emit(view)
  announce(context, `the rollouts of stack ${place.name} have started`)
  context.hint(`Follow them with: fleetctl status ${place.name}`)
  return 0
}

async function submit(
  context: Context,
  signer: Signer,
  place: Place,
  given: readonly Step[],
): Promise<StackDeployView> {
  const steps = inOrder(given)
  const draftAll = (): Promise<Drafted[]> =>
    mapApps(steps, ({ rollout: { action: _, superseded: _s, group, layer, image, options, ...scope } }) =>
      draftPlan(context, signer.authority, { ...withAppDefaults(options), group, layer, image }, scope),
    )
  let drafts = await draftAll()
  for (const [at, drafted] of drafts.entries()) {
    warnOfDelays(context, drafted)
    if (drafted.draft.moves !== undefined) for (const line of departuresOf(drafted.draft)) announce(context, line)
    await ensureSpareCopy(context, drafted.plan, steps[at]!.rollout.options)
  }
  for (let attempt = 1; ; attempt++) {
    // The oldest draft decides, so that the ledger refuses all of them if anything has started since.
    const first = Math.min(...drafts.map(({ plan }) => plan.generation))
    const now = Date.now() as Millis
    const plans = steps.map(({ positions: after, dependsOn, keep }, at) => {
      const part = { after, ...(dependsOn && { dependsOn: byKind(dependsOn) }), ...(keep && { keep }) }
      const stack = { name: place.name, first, plans: steps.length, ...part }
      return signPlan(signer, { ...drafts[at]!.plan, generation: first + at, stack }, now)
    })
    try {
      return await post(context, plans)
    } catch (error) {
      if (toFleetError(error).detail.refused !== 'stale' || attempt === MAX_ATTEMPTS) throw error
      await wait(Math.random() * MAX_JITTER_MS, undefined, { signal: context.signal })
      const again = await draftAll()
      // Somebody else has deployed one of these apps, which must not be overwritten unseen.
      if (again.some(({ plan }, at) => plan.previous !== drafts[at]!.plan.previous)) throw error
      drafts = again
    }
  }
}

function byKind(awaited: Awaited): { healthy: string[]; started: string[] } {
  const having = (wanted: string): string[] => [...awaited].flatMap(([app, kind]) => (kind === wanted ? app : []))
  return { healthy: having('healthy'), started: having('started') }
}

/** Submitting the same plans again is safe, because a ledger starts a plan only once. */
async function post(context: Context, plans: readonly Statement<Plan>[]): Promise<StackDeployView> {
  const body = { plans: plans.map(({ bytes }) => toDocument(bytes)) }
  for (let deadline: number | undefined; ; await wait(RESUBMIT_PAUSE_MS, undefined, { signal: context.signal })) {
    try {
      return await context.client.call('POST /v1/stacks', { body })
    } catch (error) {
      const { code, message, detail } = toFleetError(error)
      const isUnknown =
        code === 'timeout' || detail.proposed === true || (deadline !== undefined && code === 'no-quorum')
      if (context.signal.aborted || !isUnknown) throw error
      if (deadline === undefined)
        printWarnings(context, [
          `the voters have not confirmed the deploy, although it may have started; retrying for about ${RESUBMIT_FOR_MS / 1000} s`,
        ])
      deadline ??= performance.now() + RESUBMIT_FOR_MS
      if (performance.now() < deadline) continue
      const check = `check with: fleetctl status ${plans[0]!.body.stack!.name}`
      throw new FleetError(code, `${message}; the deploy may have started; ${check}`, { cause: error, detail })
    }
  }
}
