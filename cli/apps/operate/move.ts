import { type AppHost, type AppView, FleetError, type NodeId } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { findNode } from '../../nodes/find.ts'
import { plain } from '../../output/text.ts'
import type { RolloutStartOptions } from '../../rollouts/start.ts'
import { listed, preflight } from '../deploy/preflight.ts'
import { isUnderWay, moveLine, optionsOfLastDeploy, rollOut } from '../deploy/roll-out.ts'
import { requireApp, settledTarget } from '../group.ts'
import { requireManifest, signerFor } from './operate.ts'

interface MoveOptions extends RolloutStartOptions {
  readonly to: string
  readonly from?: string
}

/** Rolls out the app's current release with one host in place of another. */
export async function move(
  context: Context,
  name: string,
  { dryRun, to, from, ...flags }: MoveOptions,
): Promise<number> {
  const app = await requireApp(context, name, flags.group)
  const { group, placement: before } = app
  const refusal = (why: string): FleetError => new FleetError('refused', `cannot move ${name}: ${why}`)
  const target = settledTarget(app)
  if (target === null) throw refusal(`no rollout of the app has completed in group ${group}; deploy it first`)
  if (before === undefined || (before.replicas === null && before.hosts.length === 0))
    throw refusal('it runs on every host that matches; deploy it with placement.replicas or placement.hosts')
  if (isUnderWay(app.rollout)) throw refusal(`a rollout of it is under way; see "fleetctl status ${name}"`)
  const next = await findNode(context, to)
  const placed = app.hosts.filter(({ standing }) => standing?.state !== 'unselected')
  const old = hostToLeave(app, placed, from === undefined ? undefined : await findNode(context, from), refusal)
  const summary = { app: name, group, from: old.name, to: next.name }
  if (old.node === next.id) {
    context.show({ ...summary, changed: false }, () => plain(`${name} already runs on ${next.name}; nothing to do`))
    return 0
  }
  if (placed.some(({ node }) => node === next.id)) throw refusal(`${next.name} already has a replica of it`)
  if (next.group !== group) throw refusal(`${next.name} is in group ${next.group}, and the app in ${group}`)
  if (next.status !== 'alive' || next.drained !== null)
    throw refusal(`${next.name} is ${next.drained === null ? next.status : 'drained'}`)
  const wanted = [...placed.flatMap(({ node }) => (node === old.node ? [] : node)), next.id]
  const isNamed = before.hosts.length === 0 || (before.replicas !== null && before.hosts.includes(next.name))
  const names = [...new Set([...before.hosts.filter(host => host !== old.name), next.name])].sort()
  const placement = isNamed ? before : { ...before, hosts: names }
  const scope = { placement, assignment: before.replicas === null ? undefined : wanted, moveData: 'all' } as const
  const signer = dryRun === true ? undefined : await signerFor(context, app)
  const hosts = await preflight(context, { group, layer: name, ...scope }, await requireManifest(context, target))
  if (!hosts.some(({ node }) => node === next.id))
    throw refusal(`${next.name} does not match its placement, or lacks the memory or a port for it`)
  const takesData = hosts.some(({ dataFrom }) => dataFrom !== undefined)
  if (!takesData && app.data?.hosts.includes(old.name))
    throw refusal(`its data on ${old.name} cannot move; see "When data cannot move" in docs/guides/moving.md`)
  const lines = [`${dryRun ? 'would move' : 'moving'} ${name} from ${old.name} to ${next.name}`]
  context.show({ ...summary, changed: true }, () =>
    [...lines, ...(dryRun && takesData ? [moveLine(name, old.name, next.name)] : [])].map(plain).join('\n'),
  )
  if (signer === undefined) return 0
  if (!isNamed) context.hint(`The next deploy moves it back, unless you put ${next.name} in its placement.hosts.`)
  return rollOut(context, signer, {
    action: 'move',
    group,
    layer: name,
    image: target.digest,
    ...scope,
    forceIfDenied: true,
    options: optionsOfLastDeploy({ pace: app.pace, hosts }, flags),
  })
}

function hostToLeave(
  { app }: AppView,
  placed: readonly AppHost[],
  given: { readonly id: NodeId; readonly name: string } | undefined,
  refusal: (why: string) => FleetError,
): AppHost {
  const [found, ...others] = placed.filter(({ node }) => node === (given?.id ?? node))
  if (found === undefined) throw refusal(`it does not run on ${given?.name ?? 'any host'}; see "fleetctl ps ${app}"`)
  if (others.length === 0) return found
  throw new FleetError('bad-input', `${app} runs on ${listed(placed.map(({ name }) => name))}; choose one with --from`)
}
