// Tells an operator what the voters do about failing replicas, and when replicas are crowded into few zones.
import { type AppProblem, type AppView, isPinned, type NodeId } from '../../../protocol/index.ts'
import {
  type App,
  conditionOf,
  isMoveFutile,
  isOver,
  isStopped,
  obstacleToMove,
  type PlacementView,
  replicaHosts,
  spreadReplicas,
} from '../../../rollout/index.ts'

const MAX_NAMED = 10

const OBSTACLES = {
  data: 'it has data',
  'shared-volume': 'it shares a volume with another app',
  'runs-once': 'it has "restart: never"',
}

/** The view needs the requirements of the group's releases. */
export function placementProblems(
  view: PlacementView,
  app: App,
): Pick<AppView, 'canSpread'> & { readonly problems: AppProblem[] } {
  if (app.assignment === null || isPinned(app.placement) || !isOver(app.phase) || isStopped(app))
    return { problems: [] }
  const [failure, crowding] = [failureOf(view, app, app.assignment), crowdingOf(view, app, app.assignment)]
  const problems = [failure, crowding?.problem].filter(problem => problem !== undefined)
  return { problems, ...(crowding?.canSpread && { canSpread: true }) }
}

function namesOf({ members }: PlacementView, nodes: readonly NodeId[]): string {
  const names = [...new Set(nodes)].map(node => members.find(({ id }) => id === node)?.name ?? node).sort()
  const more = names.length > MAX_NAMED ? ` and ${names.length - MAX_NAMED} more` : ''
  return `${names.slice(0, MAX_NAMED).join(', ')}${more}`
}

function failureOf(view: PlacementView, app: App, assignment: readonly NodeId[]): AppProblem | undefined {
  const { layer, placement, failedOn = [] } = app
  const failing = view.members
    .filter(member => assignment.includes(member.id) && conditionOf(app, member) === 'failing')
    .map(({ id }) => id)
  if (failing.length === 0) return undefined
  const logs = { remedy: 'Look for the cause in its output.', command: `fleetctl logs ${layer}` }
  const obstacle = obstacleToMove(view, app)
  if (obstacle !== undefined) {
    const text = `a failing replica does not move by itself, because ${OBSTACLES[obstacle]}`
    const move = {
      remedy: 'If its host is at fault, move it with its data.',
      command: `fleetctl move ${layer} --from ${namesOf(view, failing.slice(0, 1))} --to NODE`,
    }
    return { code: 'cannot-move', severity: 'warning', text, ...(obstacle === 'runs-once' ? logs : move) }
  }
  const tried = [...new Set([...failedOn, ...failing])]
  if (failing.length === assignment.length && tried.length > 1 && failing.some(node => isMoveFutile(app, node))) {
    const text = `it fails on every host that it has tried (${namesOf(view, tried)}), so it is not moved`
    return { code: 'fails-everywhere', severity: 'warning', text, ...logs, remedy: 'Check what it depends on.' }
  }
  const leaving = assignment.filter(node => failedOn.includes(node))
  if (leaving.length === 0 || assignment.length <= placement!.replicas!) return undefined
  const text = `it keeps failing on ${namesOf(view, leaving)}, and stops there once another host serves in its place`
  return { code: 'replacing-replica', severity: 'warning', text, ...logs }
}

function crowdingOf(
  view: PlacementView,
  app: App,
  assignment: readonly NodeId[],
): { readonly problem: AppProblem; readonly canSpread: boolean } | undefined {
  const { layer, placement } = app
  if (assignment.length < 2 || assignment.length !== placement?.replicas) return undefined
  if (new Set(view.members.map(({ zone }) => zone)).size < 2) return undefined
  const hosts = replicaHosts(view, app, placement)
  const spread = spreadReplicas(assignment, hosts)
  const from = hosts.find(({ node }) => assignment.includes(node) && !spread.includes(node))
  const to = hosts.find(({ node }) => spread.includes(node) && !assignment.includes(node))
  if (from === undefined || to === undefined) return undefined
  const count = hosts.filter(({ node, zone }) => zone === from.zone && assignment.includes(node)).length
  const share = count === assignment.length ? `all ${count}` : `${count} of ${assignment.length}`
  const text = `${share} replicas are in zone ${from.zone}, although zone ${to.zone} has room`
  const canSpread = obstacleToMove(view, app) === undefined
  const remedy = canSpread
    ? { remedy: 'The next deploy or scale spreads them.', command: `fleetctl scale ${layer} ${assignment.length}` }
    : {
        remedy: 'They do not move by themselves, so move one.',
        command: `fleetctl move ${layer} --from ${namesOf(view, [from.node])} --to ${namesOf(view, [to.node])}`,
      }
  return { problem: { code: 'not-spread', severity: 'warning', text, ...remedy }, canSpread }
}
