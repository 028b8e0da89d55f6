import pLimit from 'p-limit'
import type { MemberView } from '../../membership/index.ts'
import type { AppHost, AppView, Digest, Health, LayerStatus } from '../../protocol/index.ts'
import type { LedgerValue } from '../../rollout/index.ts'
import { type AppPeers, canBeAsked, isReachable } from './peers.ts'
import { type Selector, selectorOf } from './selector.ts'

/** Hosts of one app that are asked for their reason. What gossip says has to do for the rest. */
const MAX_ASKED = 64
const CONCURRENCY = 16

export interface GroupState {
  readonly value: LedgerValue
  readonly members: readonly MemberView[]
  /** The reason for the ledger's phase, as people read it. */
  readonly reason: string
}

/** The apps of one group: what its ledger wants, beside what its members run. */
export async function appStatuses(
  group: GroupState,
  only: string | undefined,
  peers: AppPeers,
  signal: AbortSignal,
): Promise<AppView[]> {
  const { value, members } = group
  const names = new Set([
    ...Object.keys(value.targets),
    ...members.flatMap(member => member.layers.map(({ layer }) => layer)),
    ...(hasEnded(value) ? [] : value.history.slice(-1).map(({ layer }) => layer)),
  ])
  const wanted = [...names].filter(name => only === undefined || name === only).sort()
  const apps = await Promise.all(wanted.map(app => appStatus(app, group, peers, signal)))
  return apps.filter(app => app !== undefined)
}

const hasEnded = ({ phase }: LedgerValue): boolean => phase === 'done' || phase === 'rolled-back' || phase === 'aborted'

async function appStatus(
  app: string,
  group: GroupState,
  peers: AppPeers,
  signal: AbortSignal,
): Promise<AppView | undefined> {
  const { value, members } = group
  const newest = value.history.at(-1)
  const rollout = newest?.layer === app && value.phase !== 'done' ? newest : undefined
  const target = value.targets[app]
  const expected = target ?? rollout?.image
  const manifest = expected && (await peers.manifest(expected, signal))
  const release = manifest?.release
  const isUndeployed = release?.undeploy !== undefined
  const selects: Selector = release === undefined || isUndeployed ? () => false : await selectorOf(release)

  const layerOf = (member: MemberView): LayerStatus | undefined => member.layers.find(({ layer }) => layer === app)
  const hasNothingLeft = (member: MemberView): boolean => isUndeployed && layerOf(member)?.digest === target
  const involved = members
    .filter(member => (layerOf(member) !== undefined && !hasNothingLeft(member)) || selects(member.tags))
    .sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true }))
  if (involved.length === 0 && (rollout === undefined || hasEnded(value)) && (release === undefined || isUndeployed))
    return undefined

  const limit = pLimit(CONCURRENCY)
  let asked = 0
  const hosts = await Promise.all(
    involved.map(async (member): Promise<AppHost> => {
      const layer = layerOf(member)
      const host = {
        node: member.id,
        name: member.name,
        digest: layer?.digest ?? null,
        version: layer?.version ?? null,
      }
      const health = healthOf(member, layer)
      const gossiped = problemOf(member, layer, target)
      if (
        gossiped === null ||
        layer === undefined ||
        !canBeAsked(member) ||
        member.drained !== null ||
        asked++ >= MAX_ASKED
      )
        return { ...host, health, problem: gossiped }
      const report = await limit(() => peers.report(member.id, app, signal)).catch(() => null)
      return { ...host, health, problem: report === null ? gossiped : problemOf(member, layer, target, report) }
    }),
  )
  const onTarget = hosts.filter(({ digest }) => digest === target)
  return {
    app,
    group: value.group,
    target:
      target === undefined
        ? null
        : { digest: target, version: manifest ? `${manifest.name}:${manifest.version}` : versionOf(target, value) },
    rollout:
      rollout === undefined
        ? null
        : {
            generation: rollout.generation,
            phase: value.phase,
            image: { digest: rollout.image, version: rollout.version },
            reason: group.reason,
          },
    onTarget: onTarget.length,
    healthy: onTarget.filter(({ health }) => health === 'passing').length,
    hosts,
  }
}

const versionOf = (image: Digest, { history }: LedgerValue): string | null =>
  history.findLast(past => past.image === image)?.version ?? null

/** What a host said before it went away is not its health now. An older fleetd reports only the health of all its layers together. */
function healthOf(member: MemberView, layer: LayerStatus | undefined): Health {
  if (!isReachable(member) || layer === undefined || layer.digest === null) return 'unknown'
  return layer.health ?? member.health
}

/** Why a host is not healthy on the target. `report` is what the host says itself. */
function problemOf(
  member: MemberView,
  layer: LayerStatus | undefined,
  target: Digest | undefined,
  report?: { readonly reason: string; readonly explanation: string },
): string | null {
  if (!isReachable(member)) return `the host is ${member.status}`
  if (member.drained !== null) return `the host is drained${member.drained && `: ${member.drained}`}`
  if (layer === undefined)
    return member.features.includes('releases')
      ? 'it does not have the app; it is still fetching it, or it refuses releases (see the setting "releases")'
      : `its fleetd ${member.version} is too old to run releases; upgrade it`
  if (layer.digest !== null && healthOf(member, layer) !== 'passing')
    return report?.reason ?? (member.reason || 'its checks have not passed yet')
  if (layer.digest === null || layer.digest !== target)
    return `it runs ${layer.version ?? 'nothing'}: ${report?.explanation || layer.state}`
  if (layer.settingsChanged === true)
    return `its configuration has other run settings than it runs with; apply them with "fleetctl restart ${layer.layer}"`
  return null
}
