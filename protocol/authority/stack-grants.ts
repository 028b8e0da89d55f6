// Keeps a stack's grant off the names of other apps. Apps are called STACK-SERVICE and both parts may have dashes, so a
// name alone does not tell its stack: the grant claims the prefix, and lists the exceptions.
import { isDeepStrictEqual } from 'node:util'
import { FleetError } from '../errors.ts'
import { nameInStack } from '../settings/network.ts'
import type { Policy, StackDeployer } from '../statements/policy.ts'
import { claimsName, matchesApp } from './grants.ts'

/** An app or layer, and the stack whose network it is on. */
export interface NamedApp {
  readonly app: string
  readonly stack: string | null
}

/** The grants of `next` that `current` does not have. */
export const newStackGrants = (
  current: Policy,
  { stackDeployers = [] }: Pick<Policy, 'stackDeployers'>,
): StackDeployer[] =>
  stackDeployers.filter(grant => !current.stackDeployers?.some(old => isDeepStrictEqual(old, grant)))

/** The exception that keeps a foreign app, and the future apps of its stack, out of the grant for `stack`. */
export const exceptionFor = (stack: string, foreign: NamedApp): string =>
  foreign.stack?.startsWith(`${stack}-`) && foreign.app.startsWith(`${foreign.stack}-`)
    ? `${foreign.stack}-*`
    : foreign.app

/**
 * Adds exceptions to a grant for the foreign apps that exist, and for those that the policy's other grants are for.
 * The stack's own `apps` stay claimed.
 */
export function withExceptions(
  grant: StackDeployer,
  apps: readonly NamedApp[],
  { deployers = [], stackDeployers = [] }: Pick<Policy, 'deployers' | 'stackDeployers'>,
): StackDeployer {
  const { stack, key } = grant
  const foreign = apps.filter(each => each.stack !== stack && claimsName(grant, each.app))
  const own = apps
    .filter(each => each.stack === stack && !foreign.some(({ app }) => app === each.app))
    .map(({ app }) => app)
  const prefixes = stackDeployers.flatMap(other => (other.stack.startsWith(`${stack}-`) ? `${other.stack}-*` : []))
  const granted = deployers
    .flatMap(other => (other.key === key ? [] : other.apps))
    .filter(app => claimsName(grant, app) && !own.includes(app))
  const added = [...prefixes, ...foreign.map(each => exceptionFor(stack, each)), ...granted]
  const kept = own.filter(app => claimsName(grant, app) && added.some(pattern => matchesApp(pattern, app)))
  const earlier = grant.except.filter(pattern => !foreign.some(({ app }) => pattern === `!${app}`))
  return { ...grant, except: [...new Set([...earlier, ...added, ...kept.map(app => `!${app}`)])] }
}

/** Throws `refused` if a stack's grant would give its key an app that is not the stack's. */
export function assertNotClaimed(grants: readonly StackDeployer[], candidate: NamedApp, operation: string): void {
  const { app } = candidate
  for (const grant of grants) {
    const { stack } = grant
    const key = `the deployer key ${grant.key.slice(0, 12)} of stack ${stack}`
    // Without a stack, an app on the private network is in the one that has its name.
    if (app === stack && candidate.stack === stack)
      throw new FleetError(
        'refused',
        `cannot ${operation}: app ${app} would share its private network with the apps of ${key}; rename the app or the stack`,
      )
    if (candidate.stack !== stack && claimsName(grant, app))
      throw new FleetError(
        'refused',
        `cannot ${operation}: ${app} is not in stack ${stack}, but its name gives it to ${key}; choose another name, or have an operator run: fleetctl policy edit --except '${exceptionFor(stack, candidate)}'`,
      )
  }
}

/** Whether an exception would take any name from a stack's grant. */
export const concernsStack = (pattern: string, stack: string): boolean =>
  nameInStack(pattern.replace(/^!/, '').replace(/\*$/, 'a'), stack) !== undefined && pattern !== `${stack}-*`
