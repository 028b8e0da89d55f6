import type { ActionOf, App, LedgerValue } from '../../../../rollout/index.ts'
import { limitOf, memoryOf } from '../memory.ts'
import { portOf } from '../ports.ts'
import type { Host, World } from '../types.ts'
import { appOf, fits, hasApps, includes, isActive } from './read.ts'

// Checks the memory and port rules of invariant P1: voters never assign a replica to a host that lacks either, and they
// eventually move replicas off an overcommitted host.

const appsIn = (value: LedgerValue): readonly App[] => (hasApps(value) ? value.apps : [])

/**
 * Whether an app's rollout has ended without an abort. Only then does the target image determine the app's memory use;
 * during a rollout or after an abort, the app may use more.
 */
const isSettled = (app: App): boolean => !isActive(app) && app.target?.hold == null && app.phase !== 'aborted'

/** Returns the host's free memory after subtracting the memory limits of the `apps` that are placed on it. */
const left = (world: World, apps: readonly App[], host: Host): number =>
  apps
    .filter(app => includes(app, host))
    .reduce((bytes, app) => bytes - limitOf(world, app.target?.image), memoryOf(world, host) ?? Infinity)

/** Whether one of the `apps` is placed on the host and has this port. */
const isTaken = (world: World, apps: readonly App[], host: Host, port: number | undefined): boolean =>
  port !== undefined && apps.some(app => includes(app, host) && portOf(world, app.target?.image) === port)

/** Whether a host has room for a replica of `name`, with a margin for other apps' unsettled rollouts. */
export function hasRoom(world: World, value: LedgerValue, name: string, host: Host): boolean {
  const others = appsIn(value).filter(({ layer }) => layer !== name)
  const reserve = others.some(app => !isSettled(app) && limitOf(world, app.terms?.image) > 0) ? 3 : 0
  const image = appOf(value, name)?.target?.image
  const port = portOf(world, image)
  if (isTaken(world, others, host, port) || (port !== undefined && !others.every(isSettled))) return false
  return limitOf(world, image) + reserve <= left(world, others, host)
}

/** Records a violation if a voter proposes to move a replica to a host that, in `value`, has no room for it. */
export function checkMove(world: World, value: LedgerValue, { app: layer, to }: ActionOf<'assign'>): void {
  const app = appOf(value, layer)!
  const others = appsIn(value).filter(({ layer }) => layer !== app.layer)
  const added = to.filter(node => !app.assignment?.includes(node)).map(node => world.hosts.get(node)!)
  const need = limitOf(world, app.target?.image)
  if (need > 0 && added.some(host => need > left(world, others, host)))
    world.watch.violations.push(`P1: a replica of ${app.layer} is given to a host that lacks the memory`)
  if (added.some(host => isTaken(world, others, host, portOf(world, app.target?.image))))
    world.watch.violations.push(`P1: a replica of ${app.layer} is given to a host where its port is taken`)
}

/** Returns a violation if the app is on an overcommitted host whose replicas could move elsewhere. */
export function overcommitted(world: World, name: string): string | undefined {
  const value = world.watch.newest()
  const hosts = world.all.filter(({ gone, node }) => !gone && !value.fenced.includes(node))
  const isMovable = ({ assignment, placement }: App): boolean => assignment !== null && placement?.failover != null
  const hasSomewhere = (app: App): boolean =>
    hosts.some(host => !includes(app, host) && fits(app.placement, host) && hasRoom(world, value, app.layer, host))
  const couldBeRelieved = (host: Host): boolean => {
    const movable = appsIn(value).filter(app => includes(app, host) && isMovable(app))
    return movable.some(({ layer }) => layer === name) && movable.every(app => isSettled(app) && hasSomewhere(app))
  }
  return hosts.some(host => left(world, appsIn(value), host) < 0 && couldBeRelieved(host))
    ? `P1: ${name} stays on an overcommitted host`
    : undefined
}
