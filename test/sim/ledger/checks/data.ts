import type { Plan } from '../../../../protocol/index.ts'
import type { App, LedgerValue } from '../../../../rollout/index.ts'
import type { DataCheck, Host, Layer, World } from '../types.ts'
import { appOf, hasApps, includes } from './read.ts'

// Checks invariant D1 against what is really on the hosts' disks: an app that stays with its data never starts on empty
// or outdated data in place of its own, unless a plan allows that.

/** One host's data of an app, until a plan or a failover takes the app from that host. */
interface Copy {
  readonly host: Host
  readonly app: string
  /** The first ledger version that lists the copy. Nobody can know of a copy whose host vanished before that. */
  recordedIn?: number
}

const isMember = ({ gone, member, node }: Host, value: LedgerValue): boolean =>
  !gone && member.state !== 'left' && member.group === 'web' && !value.fenced.includes(node)

/** Whether peers may still list a host as alive. */
const seemsUp = ({ now }: World, { alive, member }: Host): boolean =>
  member.state !== 'left' && member.group === 'web' && (alive || now - member.since < 300)

const hasData = ({ layers }: Host, app: string): boolean =>
  layers.some(({ name, dataSince }) => name === app && dataSince !== undefined)

const runsWithData = (host: Host, app: string): boolean =>
  hasData(host, app) && host.layers.some(({ name, current }) => name === app && current !== null)

export function createDataCheck(world: () => World): DataCheck {
  /** Ordered as the ledger first listed them. */
  let copies: Copy[] = []
  /** For each app, the last plan that has moved it, until the voters have recorded that. */
  const unrecorded = new Map<string, Plan>()
  const knownIn = (value: LedgerValue, app: string): Copy[] =>
    copies
      .filter(copy => copy.app === app && (copy.recordedIn ?? Number.POSITIVE_INFINITY) <= value.version)
      .sort((a, b) => a.recordedIn! - b.recordedIn! || rankOf(value, a) - rankOf(value, b))
  const rankOf = (value: LedgerValue, { app, host }: Copy): number =>
    appOf(value, app)?.data?.hosts.findIndex(({ node }) => node === host.node) ?? 0
  /** The hosts that the ledger lists, in its order, and that really have data. */
  const listedIn = (value: LedgerValue, app: string): Host[] =>
    (appOf(value, app)?.data?.hosts ?? [])
      .map(({ node }) => world().hosts.get(node)!)
      .filter(host => hasData(host, app))
  const found = (text: string): void => void world().watch.violations.push(`D1: ${text}`)

  function runs(host: Host, { name: app }: Layer): void {
    if (!copies.some(copy => copy.host === host && copy.app === app)) copies.push({ host, app })
  }

  return {
    runs,
    committed(before, value) {
      for (const app of hasApps(value) ? value.apps : []) {
        const listed = (app.data?.hosts ?? []).map(({ node }) => node)
        const earlier = appOf(before, app.layer)
        const isNewlyDone = app.phase === 'done' && (earlier?.plan !== app.plan || earlier.phase !== 'done')
        const plan = isNewlyDone ? world().plan(app.plan)!.body : undefined
        if (plan?.placement !== undefined || plan?.allowDataLoss === true) unrecorded.set(app.layer, plan)
        const move = unrecorded.get(app.layer)
        const moves = app.assignment !== null || move !== undefined
        const isRecorded = move !== undefined && (app.data?.generation ?? 0) >= move.generation
        if (isRecorded) unrecorded.delete(app.layer)
        // A host that took no part in a move keeps its claim only if it is placed when the voters record the move.
        const isLeft = ({ host }: Copy): boolean =>
          app.assignment !== null
            ? !includes(app, host)
            : !move!.roster.includes(host.node) && (!includes(app, host) || !isMember(host, value))
        if (moves)
          copies = copies.filter(copy => copy.app !== app.layer || copy.recordedIn === undefined || !isLeft(copy))
        for (const copy of copies)
          if (copy.app === app.layer && listed.includes(copy.host.node) && !(moves && isLeft(copy)))
            copy.recordedIn ??= value.version
      }
    },
    installs(host, layer, value) {
      const app = appOf(value, layer.name)
      const plan = ['canary', 'rolling', 'soaking'].includes(app?.resumeTo ?? app?.phase ?? '')
        ? world().plan(app!.plan)!.body
        : undefined
      const placed: App | Plan | undefined =
        plan?.placement !== undefined && plan.roster.includes(host.node) ? plan : app
      const known = knownIn(value, layer.name)
      if (placed?.placement?.failover !== null || known.length === 0) return
      if (known.some(copy => copy.host === host)) {
        if (layer.dataSince === undefined) found(`${layer.name} starts on a host that has lost its data`)
        return
      }
      const holders = [
        // A host decides by the value that it has heard, which may list data that has been given up since.
        ...listedIn(value, layer.name),
        ...copies.filter(copy => copy.app === layer.name).map(copy => copy.host),
        // A host that got the app back before it had stopped it.
        ...world().all.filter(other => runsWithData(other, layer.name)),
      ]
      const isBeside = holders.some(other => includes(placed, other) && seemsUp(world(), other))
      if (!isBeside) found(`${layer.name} starts on ${layer.dataSince === undefined ? 'empty' : 'outdated'} data`)
    },
    drafted(app, after, changesPlacement) {
      const value = world().watch.newest()
      const oldest = knownIn(value, app).find(({ host }) => isMember(host, value) && host.alive)
      if (!changesPlacement || after.placement?.failover !== null) return
      if (oldest === undefined || oldest !== knownIn(value, app)[0] || includes(after as App, oldest.host)) return
      // A host that got the app back before the voters had recorded the move keeps its rank.
      const [first] = listedIn(value, app).filter(host => host === oldest.host || includes(appOf(value, app)!, host))
      if (first === undefined || !includes(after as App, first))
        found(`a plan takes ${app} from the host with its oldest data, and does not allow that`)
    },
    unsettled(app) {
      const value = world().watch.newest()
      const { data, target, assignment } = appOf(value, app) ?? {}
      if (data?.hosts.some(({ node }) => assignment?.includes(node) === false))
        return `D1: the ledger still lists outdated data of ${app}`
      const unlisted = world().all.find(
        host => isMember(host, value) && runsWithData(host, app) && !data?.hosts.some(({ node }) => node === host.node),
      )
      if (target == null || unlisted === undefined || data?.hosts.length === 8) return undefined
      return `D1: the ledger does not list a host with data of ${app}`
    },
  }
}
