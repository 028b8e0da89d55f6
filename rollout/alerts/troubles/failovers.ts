import { isReachable, type Millis, type NodeId, setRecent } from '../../../protocol/index.ts'
import { isWrittenOff } from '../../ledger/rules/exclusions.ts'
import { appsOf } from '../../ledger/state/read.ts'
import type { App, AppState, LedgerValue } from '../../ledger/state/value.ts'
import { type GroupFacts, listOf, nameIn, type Trouble } from './trouble.ts'

const MAX_FAILOVERS = 256
/** For how long a failover is still announced once the app serves again. */
const RECENT_MS = 5 * 60_000

interface Failover {
  readonly group: string
  readonly app: string
  readonly from: readonly string[]
  readonly to: readonly NodeId[]
  readonly wasDown: boolean
  readonly hasData: boolean
  readonly at: Millis
}

interface Seen {
  readonly app: App
  /** The hosts that were added to find out whether a failing replica runs there. */
  readonly trials: readonly NodeId[]
}

/** Notices failovers by comparing ledger values, since the ledger keeps only the present assignment. */
export class FailoverLog {
  readonly #seen = new Map<string, readonly Seen[]>()
  readonly #counts = new Map<string, number>()
  readonly #failovers = new Map<string, Failover>()

  observe(value: LedgerValue, facts: Pick<GroupFacts, 'find'>, at: Millis): void {
    const { group } = value
    const earlier = new Map(this.#seen.get(group)?.map(each => [each.app.layer, each]))
    const compare = (app: App): Seen => {
      const before = earlier.get(app.layer)
      if (before === undefined || hasCompletedRollout(before.app, app)) return { app, trials: [] }
      const { from, to, wasDown, trials } = changeOf(before, app, node => isLost(value, node, facts))
      if (from.length === 0 || to.length === 0) return { app, trials }
      const hasData = to.some(node => app.moves?.arrived.some(each => each.node === node))
      const names = from.map(node => nameIn(facts, node)).sort()
      const failover = { group, app: app.layer, from: names, to, wasDown, hasData, at }
      // Reporters may see it at different times, so the key holds no time.
      const [source, destination] = [from.toSorted()[0]!, to.toSorted()[0]!]
      const route = `failover/${group}/${app.layer}/${app.generation}/${source}/${facts.find(source)?.epoch}/${destination}`
      const count = setRecent(this.#counts, route, (this.#counts.get(route) ?? 0) + 1, MAX_FAILOVERS)
      setRecent(this.#failovers, `${route}/${count}`, failover, MAX_FAILOVERS)
      return { app, trials: trials.filter(node => !to.includes(node)) }
    }
    this.#seen.set(
      group,
      appsOf(value).flatMap(app => (app.assignment === null ? [] : compare(app))),
    )
  }

  /** A failover is over once the app is healthy on its new hosts, or has left them again. */
  troubles(facts: GroupFacts, apps: readonly AppState[]): Trouble[] {
    return [...this.#failovers].flatMap(([key, { group, app, from, to, wasDown, hasData, at }]) => {
      if (group !== facts.group) return []
      const assignment = apps.find(({ layer }) => layer === app)?.assignment ?? []
      const isOver = to.every(node => !assignment.includes(node) || serves(app, node, facts))
      if (isOver && facts.now.wall - at > RECENT_MS) {
        this.#failovers.delete(key)
        return []
      }
      const hosts = to.map(node => nameIn(facts, node)).sort()
      const loss = hasData ? ' The app starts from its newest snapshot, and lacks the writes since then.' : ''
      return {
        key,
        kind: 'failover',
        severity: 'warning',
        state: isOver ? 'over' : 'present',
        isEvent: true,
        ...(isOver && { resolution: 'The app is healthy on its new host, or has moved on.' }),
        group,
        app,
        hosts: [...from, ...hosts],
        summary: `${app} in ${group} failed over from ${listOf(from)} to ${listOf(hosts)}`,
        cause: `${wasDown ? `${listOf(from)} was down` : `It kept failing on ${listOf(from)}`} for longer than the app's failover time.${loss}`,
        remedy: `Repair or replace ${listOf(from)}. See "fleetctl ${hasData ? 'data list' : 'ps'} ${app} --group ${group}".`,
      }
    })
  }
}

/** A host that has left handed its replicas over. */
const isLost = (value: LedgerValue, node: NodeId, { find }: Pick<GroupFacts, 'find'>): boolean =>
  isWrittenOff(value, node) || find(node)?.status === 'failed'

const hasCompletedRollout = (before: App, after: App): boolean =>
  after.phase === 'done' && (before.generation !== after.generation || before.phase !== 'done')

/** A lost host is replaced in one step. A failing one stays until a host that was added on trial serves. */
function changeOf(before: Seen, app: App, isLost: (node: NodeId) => boolean) {
  const [old, now] = [before.app.assignment!, app.assignment!]
  const [removed, added] = [old.filter(node => !now.includes(node)), now.filter(node => !old.includes(node))]
  const failedOn = [...(before.app.failedOn ?? []), ...(app.failedOn ?? [])]
  const trials = now.filter(node => before.trials.includes(node) || (added.includes(node) && failedOn.length > 0))
  const lost = removed.filter(isLost)
  if (lost.length > 0 && added.length > 0) return { from: lost, to: added, wasDown: true, trials }
  const from = removed.filter(node => failedOn.includes(node) && !before.trials.includes(node))
  return {
    from,
    to: trials.filter(node => !added.includes(node) || before.trials.length === 0),
    wasDown: false,
    trials,
  }
}

function serves(app: string, node: NodeId, { find }: Pick<GroupFacts, 'find'>): boolean {
  const member = find(node)
  return isReachable(member) && member!.layers.some(({ layer, health }) => layer === app && health === 'passing')
}
