import type { LedgerValue, Permit } from '../../../../rollout/index.ts'
import { DETECTION_MS } from '../schedule.ts'
import type { BudgetCheck, Host, Layer, World } from '../types.ts'
import { appOf, hasApps, includes } from './read.ts'

/**
 * The hosts that a permit's requester knew to be unavailable. There is no list for a group or app that the requester
 * itself was not serving, because the budget is not checked in that case.
 */
interface Known {
  /** The unavailable hosts of the whole group. Used with the legacy format, where all layers share one budget. */
  readonly inGroup: readonly Host[] | undefined
  readonly byApp: ReadonlyMap<string, readonly Host[]>
}

const layerOf = ({ layers }: Host, name: string): Layer => layers.find(layer => layer.name === name)!
const isFailing = ({ failingSince }: Layer): boolean => Number.isFinite(failingSince)

function isKnownNotToServe({ now, schedule, reaches }: World, to: Host, host: Host, layers: readonly Layer[]): boolean {
  if (host.member.state === 'left' || host.member.group !== 'web') return false
  // A host that the voters have reclaimed counts as left for as long as it stays away.
  if (host.member.isDismissed && !(host.alive && reaches(host.node, to.node))) return false
  if (host.alive) return layers.some(({ failingSince }) => now - failingSince >= DETECTION_MS)
  const downMs = now - host.member.since
  return downMs >= DETECTION_MS && downMs < schedule.churn!.listedMs
}

function knownTo(world: World, host: Host, asker: Layer | undefined): Known {
  const others = world.all.filter(other => other !== host)
  const notServing = (name: string): Host[] =>
    others.filter(
      other => layerOf(other, name).current !== null && isKnownNotToServe(world, host, other, [layerOf(other, name)]),
    )
  // A drain or an operating system update counts against the budget of every layer on the host. The update does not if:
  // - the system is already failing, since the host then does not count as serving, or
  // - the ledger has the legacy format, which cannot identify the system layer.
  const isWholeHost = asker === undefined || (asker.isSystem && !isFailing(asker) && hasApps(world.watch.newest()))
  const serving = (isWholeHost ? host.layers : [asker]).filter(each => each.current !== null && !isFailing(each))
  const inGroup = others.filter(other =>
    isKnownNotToServe(world, host, other, asker?.isRelease ? [layerOf(other, asker.name)] : other.layers),
  )
  return {
    inGroup: host.layers.some(isFailing) ? undefined : inGroup,
    byApp: new Map(serving.map(({ name }) => [name, notServing(name)])),
  }
}

function checkGrant(world: World, before: LedgerValue, value: LedgerValue, permit: Permit, known: Known): void {
  const { schedule, watch, hosts, checks } = world
  const earlier = value.permits.filter(({ token }) => token < permit.token)
  const check = (holders: readonly Permit[], others: readonly Host[], k: number, what: string): void => {
    const down = new Set([...holders, ...others].map(({ node }) => node).filter(node => !value.fenced.includes(node)))
    if (down.size >= k)
      watch.violations.push(`I9: a serving host got permit ${permit.token} while ${down.size} others did not ${what}`)
  }
  if (!hasApps(value) && known.inGroup !== undefined) check(earlier, known.inGroup, schedule.k, 'serve')
  for (const { name, k } of schedule.apps) {
    // The grant happened between `before` and `value`, so count only hosts that have the app in both.
    const counts = (host: Host): boolean => [before, value].every(each => includes(appOf(each, name), host))
    const others = known.byApp.get(name)
    if (others === undefined || !counts(hosts.get(permit.node)!)) continue
    const holders = earlier.filter(({ node, app }) => {
      const layer = layerOf(hosts.get(node)!, name)
      return app === undefined || app === layer.system?.name ? checks.disruption.isDown(layer) : app === name
    })
    check(holders, others.filter(counts), k, `serve ${name}`)
  }
}

export function createBudgetCheck(world: () => World): BudgetCheck {
  const requests = new Map<string, Known>()
  return {
    requested(host, at, layer) {
      if (world().schedule.churn === undefined) return
      const known = knownTo(world(), host, layer)
      // Also store the request under a key with no app name, because permits in a legacy-format ledger do not name an
      // app.
      for (const app of [layer?.name, undefined]) requests.set(`${host.node} ${at} ${app}`, known)
    },
    committed(before, value) {
      for (const permit of value.permits) {
        const known = requests.get(`${permit.node} ${permit.since} ${permit.app}`)
        if (permit.token >= before.nextToken && known !== undefined) checkGrant(world(), before, value, permit, known)
      }
    },
  }
}
