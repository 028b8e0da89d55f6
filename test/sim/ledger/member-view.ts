import { createMemberDirectory } from '../../../daemon/cluster/members/directory.ts'
import type { Members } from '../../../daemon/cluster/members/members.ts'
import { mayBeReplacingSystem, mayConvert } from '../../../daemon/ledger/plans/conversion.ts'
import { electorateOf } from '../../../daemon/ledger/reconfiguration/electorate.ts'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Digest, millis, type NodeId, RUNS_RELEASES } from '../../../protocol/index.ts'
import {
  createPresence,
  type Fleet,
  type LedgerValue,
  type PlacementView,
  type Requirements,
  type UnavailableMember,
} from '../../../rollout/index.ts'
import { limitOf, memoryOf } from './memory.ts'
import { portOf } from './ports.ts'
import { DETECTION_MS } from './schedule.ts'
import type { Host, Layer, MemberView, World } from './types.ts'
import { isUpgraded } from './world.ts'

// Fakes the membership protocol by building member lists, which the daemon's real code then interprets.

/** The delay before an unreachable voter is replaced. It is shorter than the daemon's, since churn lasts only 12 s. */
const VOTER_TIMEOUT_MS = 2_000
const OLD_FEATURES = ['releases', 'converge', 'signed-orders']
const FEATURES = [...OLD_FEATURES, 'app-ledger', 'app-data', 'stacks', RUNS_RELEASES]
const HEALING_FEATURES = [...FEATURES, 'moves', 'operations']

/** Returns the layers in a host's health report, which omits apps that are neither running nor being installed. */
export const reportedLayers = ({ layers }: Host): Layer[] =>
  layers.filter(({ isRelease, current, machine }) => !isRelease || current !== null || machine.view().stage !== 'idle')

function statusOf(world: World, observer: Host, { node, alive, member }: Host): MemberSnapshot['status'] | undefined {
  if (member.state === 'left') return 'left'
  if (member.group !== 'web') return 'alive'
  const lost = member.isDismissed ? 'left' : 'failed'
  if (alive) return node === observer.node || world.reaches(node, observer.node) ? 'alive' : lost
  const downMs = world.now - member.since
  if (downMs < DETECTION_MS) return 'alive'
  return downMs < (world.schedule.churn?.listedMs ?? Number.POSITIVE_INFINITY) ? lost : undefined
}

function snapshotOf(world: World, observer: Host, host: Host | undefined): MemberSnapshot | undefined {
  const status = host && statusOf(world, observer, host)
  if (host === undefined || status === undefined) return undefined
  const knownUntil = host === observer ? world.now : world.now - DETECTION_MS
  const layers = reportedLayers(host).map(({ name, current, failingSince, isSystem, dataSince }) => ({
    wholeHost: isSystem,
    digest: current,
    layer: name,
    data: current === null || dataSince === undefined ? undefined : { since: dataSince },
    health: failingSince <= knownUntil || failsInOutage(world, host, name) ? 'failing' : 'passing',
  }))
  const snapshot = {
    id: host.node,
    name: host.node,
    group: host.member.group,
    zone: 'z',
    status,
    since: host.member.since + observer.skew,
    layers,
    features: world.schedule.failing ? HEALING_FEATURES : isUpgraded(world) ? FEATURES : OLD_FEATURES,
    memory: memoryOf(world, host),
    replaces: null,
    drained: host.drained ? {} : null,
  }
  return snapshot as unknown as MemberSnapshot
}

const systemsOf = ({ node, layers }: Host): MemberSnapshot =>
  ({ id: node, layers: layers.map(({ isSystem }) => ({ wholeHost: isSystem })) }) as unknown as MemberSnapshot

export function createMemberView(world: World, host: Host): MemberView {
  const directory = createMemberDirectory(world.random)
  const members = {
    members: () => world.all.map(other => snapshotOf(world, host, other)).filter(each => each !== undefined),
    find: (node: NodeId) => snapshotOf(world, host, world.hosts.get(node)),
  }
  directory.attach(members as unknown as Members)
  const now = () => millis(world.now + host.skew)
  const presence = createPresence(directory)
  const init = { directory, isRevoked: () => false, startedAt: now(), replaceAfterMs: VOTER_TIMEOUT_MS, now }
  return {
    directory,
    presence: plan => presence(plan, { monotonic: world.now, steady: now() }),
    electorate: value => electorateOf(init, value),
    now,
    labels: {
      name: host.node,
      matches(selector) {
        if (world.broken === 'roster-only' && world.all.indexOf(host) >= world.schedule.hosts) return false
        const { rack, disk } = host.member
        return selector.every(([tag, wanted]) =>
          tag === 'disk' ? wanted === disk : wanted === rack || world.broken === 'selector-ignored',
        )
      },
    },
    rules: {
      cap: () => (world.broken === 'cap-ignored' ? undefined : world.schedule.cap),
      mayConvert: (value, layer) =>
        world.schedule.churn === undefined
          ? isUpgraded(world) && !mayBeReplacingSystem(value, world.all.map(systemsOf))
          : mayConvert(value, layer, directory.all()),
    },
  }
}

function requirementsOf(world: World, image: Digest): Requirements {
  const memory = world.broken === 'memory-ignored' ? 0 : limitOf(world, image)
  const port = world.broken === 'ports-ignored' ? undefined : portOf(world, image)
  return port === undefined
    ? { memory }
    : { memory, ports: () => [{ protocol: 'tcp', host: '', first: port, last: port }] }
}

export const placementLookups = (world: World): Pick<Fleet, 'labelsOf' | 'requirements'> => ({
  labelsOf: ({ id }) => world.hosts.get(id)!.member.view.labels,
  requirements: { of: image => requirementsOf(world, image), plans: world.plan },
})

/** The group as a host sees it when it drafts a plan or installs an app. */
export function placementView(world: World, { member: { view } }: Host, value: LedgerValue): PlacementView {
  return {
    ...placementLookups(world),
    value,
    members: view.directory.all(),
    now: view.now(),
    watchingSince: view.now(),
  }
}

/**
 * Returns the members that `host` lists as unavailable in a permit request. `exclusive` is the layer that holds the
 * host-wide lock, if any.
 */
export function unavailableTo(world: World, host: Host, exclusive?: Layer): readonly UnavailableMember[] {
  if (world.schedule.churn === undefined)
    return world.all.filter(other => other !== host && !other.alive).map(({ node }) => ({ node, zone: 'z' }))
  const { directory } = host.member.view
  if (world.broken === 'failing-uncounted') return directory.down('web')
  if (exclusive === undefined) return directory.notServingByApp('web', host.node)
  return directory.notServing('web', host.node, exclusive.isRelease ? exclusive.name : undefined)
}

const EXIT_LOOP_MS = { down: 600, period: 2_200 }

function failsInOutage({ outage, now, all }: World, host: Host, app: string): boolean {
  if (outage?.app.layer !== app || now >= outage.until) return false
  if (outage.kind === 'exits-everywhere')
    return (now + 700 * all.indexOf(host)) % EXIT_LOOP_MS.period < EXIT_LOOP_MS.down
  return outage.kind === 'everywhere' || (outage.kind === 'on-one-host' && host === outage.host)
}
