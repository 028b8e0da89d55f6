import { isReachable, type LayerStatus, withoutSuperseded } from '../../../protocol/index.ts'
import { isGone, isStopped } from '../../ledger/apps/history.ts'
import { isOver } from '../../ledger/rules/stages.ts'
import type { AppState } from '../../ledger/state/value.ts'
import { isPlaced } from '../../placement/match.ts'
import { isInMaintenance } from './hosts.ts'
import { type GroupFacts, listOf, namesOf, type Trouble, type WatchedMember } from './trouble.ts'

/** While a layer is in one of these states, its rollout judges it. */
const UPDATING: readonly string[] = ['draining', 'starting', 'verifying', 'reverting']

interface Instance {
  readonly member: WatchedMember
  readonly layer: LayerStatus
}

/** `excused`: not known to serve, but for a reason that needs no alert about the app. */
type Verdict = 'serving' | 'failing' | 'down' | 'excused'

/** Finds the apps that fail on a host, or that no host serves. */
export function appTroubles(facts: GroupFacts, apps: readonly AppState[]): Trouble[] {
  const instances = withoutSuperseded(facts.members).flatMap(member => member.layers.map(layer => ({ member, layer })))
  const byApp = Map.groupBy(instances, ({ layer }) => layer.layer)
  const known = new Map(apps.map(app => [app.layer, app]))
  return [...new Set([...byApp.keys(), ...known.keys()])].flatMap(name => {
    const app = known.get(name)
    if (app !== undefined && (isGone(app) || isStopped(app))) return []
    // The last report of a host that is down may list a replica that has moved since.
    const belongs = ({ member }: Instance): boolean =>
      isReachable(member) ||
      (member.class !== 'intermittent' && (app === undefined || isPlaced(app, member.id, facts.labelsOf(member))))
    const own = (byApp.get(name) ?? []).filter(each => each.layer.digest !== null && belongs(each))
    const hasCompleted = own.length > 0 && own.every(({ layer }) => layer.completed !== undefined)
    return (hasCompleted ? undefined : appTrouble(facts, name, app, own)) ?? []
  })
}

function verdictOf(facts: GroupFacts, { member, layer }: Instance): Verdict {
  if (isInMaintenance(facts, member)) return 'excused'
  if (!isReachable(member)) return 'down'
  const health = layer.health ?? member.health
  if (health !== 'passing') return health === 'failing' && !UPDATING.includes(layer.state) ? 'failing' : 'excused'
  const services = facts.settingsOf(layer.digest!)?.services ?? {}
  const failsService = member.services.some(each => each.health === 'failing' && Object.hasOwn(services, each.name))
  return failsService && !UPDATING.includes(layer.state) ? 'failing' : 'serving'
}

function appTrouble(
  facts: GroupFacts,
  name: string,
  app: AppState | undefined,
  instances: readonly Instance[],
): Trouble | undefined {
  const { group } = facts
  const {
    serving = [],
    failing = [],
    down = [],
    excused = [],
  } = Object.groupBy(instances, each => verdictOf(facts, each))
  const common = { key: `app/${group}/${name}`, kind: 'app-failing', severity: 'problem', group, app: name } as const
  const status = `"fleetctl status ${name} --group ${group}"`
  const [first] = failing
  if (first !== undefined) {
    const hosts = namesOf(failing.map(({ member }) => member))
    return {
      ...common,
      state: 'present',
      hosts,
      summary: `${name} in ${group} is failing on ${failing.length === instances.length ? listOf(hosts, 3) : `${failing.length} of ${instances.length} hosts`}`,
      cause: `It is unhealthy on ${listOf(hosts)}.`,
      remedy: `See ${status} and "fleetctl logs ${name} --group ${group}". If its release is at fault, run "fleetctl rollback ${name} --group ${group}".`,
      evidence: { type: 'program', node: first.member.id },
    }
  }
  const hasNoHost = instances.length === 0 && app !== undefined && awaitsHost(facts, app)
  const isDown = serving.length === 0 && excused.length === 0 && (down.length > 0 || hasNoHost)
  // An open alert stays open until each instance that may have caused it is known to serve.
  const mayFail = ({ member, layer }: Instance): boolean =>
    layer.health === 'failing' || (isReachable(member) && member.drained === null)
  if (!isDown && ![...down, ...excused].some(each => serving.length === 0 || mayFail(each))) return undefined
  const hosts = namesOf(down.map(({ member }) => member))
  return {
    ...common,
    state: isDown ? 'present' : 'uncertain',
    hosts,
    summary: `${name} in ${group} runs on no host`,
    cause: hasNoHost ? 'No host has started its replica.' : `Its hosts are down: ${listOf(hosts)}.`,
    remedy: `Bring a host back or add one. ${status} says whether the app can move.`,
  }
}

/** Whether an app has replicas that should run now. Those on a device may be offline. */
const awaitsHost = ({ find }: GroupFacts, { assignment, target, phase }: AppState): boolean =>
  assignment?.every(node => find(node)?.class !== 'intermittent') === true && target !== null && isOver(phase)
