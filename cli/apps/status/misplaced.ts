// Describes apps that run on too many or too few hosts. `status` imports this file, so it loads with every command.

import type { AppView, DomainView, GroupVoters, Release } from '../../../protocol/index.ts'
import { MAXIMUM_OF_LAYERS } from '../../../protocol/rollouts/layer-limit.ts'
import type { Context } from '../../context.ts'
import { plural, size, span } from '../../output/text.ts'
import { listed } from '../deploy/preflight.ts'

export const USE_PLACEMENT = 'use "placement" instead of "rollout.select" in deploy.yaml'

/** Names the hosts that still run an app although the release's `rollout.select` excludes them. */
export async function leftRunning(
  { client, signal }: Pick<Context, 'client' | 'signal'>,
  { app, hosts }: AppView,
  { select }: Release,
): Promise<string | undefined> {
  if (Object.keys(select).length === 0) return undefined
  const { compileFilter, tagConditions } = await import('../../../protocol/patterns/index.ts')
  const { members } = await client.call('GET /v1/members')
  const filter = await compileFilter(tagConditions<(typeof members)[number]>(select))
  const selected = new Set((await filter(members, signal)).map(({ id }) => id))
  const names = hosts.filter(({ node, digest }) => digest !== null && !selected.has(node)).map(({ name }) => name)
  return names.length === 0 ? undefined : `${app} still runs on ${listed(names)}, which rollout.select does not match`
}

/** Whether a group's voters can move replicas, going by the daemon's report on them. */
export const ledgerStateOf = (voters: readonly GroupVoters[], { group }: AppView): 'quorum' | 'no-quorum' =>
  voters.some(each => each.group === group && (each.recover !== null || each.cutOff === true)) ? 'no-quorum' : 'quorum'

export function missingReplicas(view: AppView, ledger: 'quorum' | 'no-quorum' = 'quorum'): string | undefined {
  const { app, group, placement, assigned, hosts, atLayerLimit } = view
  const running = hosts.filter(({ reachable, digest }) => reachable && digest !== null).length
  if (placement === undefined || view.stopped !== undefined || running >= (placement.replicas ?? 1)) return undefined
  if (placement.replicas === null) return `${app} in ${group} is not running on any host`
  const shortfall = `${app} in ${group} has ${running} of ${plural(placement.replicas, 'replica')}`
  const isUnassigned = assigned !== undefined && assigned < placement.replicas
  const needsHost = isUnassigned || placement.failover !== null
  const hasHostDown = hosts.some(({ reachable }) => !reachable)
  const hasAllHosts = !hasHostDown && hosts.length >= placement.replicas
  if (needsHost && !hasAllHosts && ledger === 'no-quorum') return `${shortfall}; no replica can move without a quorum`
  const shortages = shortagesOf(view)
  if (needsHost && shortages.length > 0) return [shortfall, ...shortages].join('; ')
  if (needsHost && atLayerLimit !== undefined)
    return `${shortfall}; these hosts already have ${MAXIMUM_OF_LAYERS}: ${listed(atLayerLimit)}`
  if (isUnassigned) return `${shortfall}; too few available hosts match its placement`
  if (hasAllHosts) return shortfall
  if (placement.failover === null)
    return `${shortfall}; failover is set to never, so replicas are not moved automatically`
  return hasHostDown
    ? `${shortfall}; a replica moves after its host is down for ${span(placement.failover)}, if another host can take it`
    : `${shortfall}; a replica has lost its host; if no other host can take it, add a host or scale the app down`
}

function shortagesOf({ ports, memory }: AppView): string[] {
  return [
    ...(ports?.taken.length ? [`other hosts have its port in use: ${portUsers(ports.taken)}`] : []),
    ...(memory?.full.length
      ? [`no other host has the ${size(memory.needed)} of memory that a replica needs: ${leftOn(memory.full)}`]
      : []),
  ]
}

export const portConflicts = ({ app, group, ports }: AppView): string | undefined =>
  ports?.blocked.length ? `${app} in ${group} needs a port that is in use: ${portUsers(ports.blocked)}` : undefined

const portUsers = (hosts: NonNullable<AppView['ports']>['taken']): string =>
  hosts
    .map(
      ({ name, app, port, protocol }) =>
        `app ${app} uses port ${port}${protocol === 'tcp' ? '' : `/${protocol}`} on ${name}`,
    )
    .join(', ')

export const overcommittedHosts = ({ app, group, memory }: AppView): string | undefined =>
  memory === undefined || memory.overcommitted.length === 0
    ? undefined
    : `${app} in ${group} may use ${size(memory.needed)} of memory, more than these hosts have available: ${leftOn(memory.overcommitted)}`

const leftOn = (hosts: NonNullable<AppView['memory']>['full']): string =>
  hosts.map(({ name, left }) => `${name} has ${size(left)} left`).join(', ')

export const domainLine = ({ url, problem }: DomainView): string => (problem === null ? url : `${url}: ${problem}`)
