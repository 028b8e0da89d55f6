// Read-only queries on the stack deploys in a ledger. The code that changes them is in stacks.ts.
import type { AppLedger, StackDeploy, StackStep } from '../state/state.ts'

type WithStacks = Pick<AppLedger, 'stacks'>

export const isUnfinished = ({ phase }: StackDeploy): boolean => phase === 'deploying' || phase === 'reverting'

export const unfinishedDeploys = ({ stacks = [] }: WithStacks): StackDeploy[] => stacks.filter(isUnfinished)

/** Returns the unfinished stack deploy that a rollout is part of, and its step there. */
export function stepOf(ledger: WithStacks, generation: number): { deploy: StackDeploy; step: StackStep } | undefined {
  for (const deploy of unfinishedDeploys(ledger)) {
    const step = deploy.steps[generation - deploy.first]
    if (step !== undefined) return { deploy, step }
  }
  return undefined
}

export const dependenciesOf = ({ steps }: StackDeploy, { after }: StackStep): StackStep[] =>
  [...after.healthy, ...after.started].map(position => steps[position]!)

/** Returns the apps that hold a rollout back, or undefined if it may go forward. */
export function awaitedApps(ledger: WithStacks, generation: number): string[] | undefined {
  const found = stepOf(ledger, generation)
  if (found === undefined) return undefined
  const { deploy, step } = found
  const isHeld =
    step.state === 'waiting' || (deploy.phase === 'reverting' && step.state === 'running' && mustRevert(step))
  if (!isHeld) return undefined
  const awaited =
    deploy.phase === 'deploying'
      ? dependenciesOf(deploy, step).filter(({ state }) => state !== 'done')
      : deploy.steps.filter(({ state }) => state === 'failed')
  return awaited.map(({ app }) => app)
}

/** Whether a step of a failed deploy has yet to be sent back. One that has not begun is cancelled even if it has data. */
export const mustRevert = ({ state, keep, isSuperseded }: StackStep): boolean =>
  isSuperseded !== true && (state === 'waiting' || (keep !== true && (state === 'running' || state === 'done')))
