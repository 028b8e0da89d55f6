// Takes the snapshots that `rollback --with-data` goes back to: before a release, or its preDeploy, first touches data.
import {
  FleetError,
  isReachable,
  LIMITS,
  type Manifest,
  type NodeId,
  type Plan,
  type Statement,
  settings,
  toFleetError,
} from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import type { DataSet } from '../data-set.ts'
import type { DataParts } from '../parts.ts'
import { PlanRequests } from './requests.ts'

/** How long a rollout waits for other work on the data before it says so. A forced one then stops that work. */
const PATIENCE_MS = 15_000

/** Returns a test for the apps whose data a release's preDeploy may change: all of its stack. */
const migratedBy =
  (layer: string, release: Manifest['release']) =>
  (app: string): boolean =>
    app === layer ||
    (typeof release?.run.stack === 'string' && settings.nameInStack(app, release.run.stack) !== undefined)

const appIn = ({ apps }: DataSet, app: string): DataSet['lead'] | undefined => apps.find(({ name }) => name === app)

/** Each of these can be repeated. If one throws, the rollout must not go on. */
export class PlanSnapshots {
  private readonly requests: PlanRequests
  /** For each app, the last generation that was forced to go on without a snapshot. */
  private readonly skipped = new Map<string, number>()

  constructor(private readonly parts: DataParts) {
    this.requests = new PlanRequests(parts, 'snapshot-before', plan => this.takeForPreDeploy(plan))
  }

  /** Call right before this host runs the pre-deploy command of an app's rollout. */
  async beforePreDeploy(app: string, generation: number, signal: AbortSignal): Promise<void> {
    const { context } = this.parts
    const plan = await context.ledger.activePlan(app, generation, signal)
    if (plan === undefined) return
    const release = context.host.manifestOf(plan.body.image)?.release
    const hosts = await this.hostsWithSnapshots(plan.body.group, migratedBy(app, release), signal)
    await this.requests
      .ask([...hosts, ...(release?.run.data === undefined ? [] : [context.network.self])], plan, signal)
      .catch(error => {
        if (!plan.body.force) throw error
      })
  }

  /** Call before the app goes out of service for a plan, and before it switches. */
  async beforeSwitch(plan: Statement<Plan>): Promise<void> {
    const { context, sets } = this.parts
    const { layer, image, restores = [] } = plan.body
    const [set, release] = [sets.find(layer), context.host.manifestOf(image)?.release]
    if (set === undefined || (set.settings ?? release?.run.data) === undefined || release?.undeploy === 'purge') return
    // A stop or a start changes no release, and must not wait for a snapshot.
    if (plan.body.purpose === 'restart' && (release?.run.stopped || appIn(set, layer)?.workload.run.stopped)) return
    // A restore saves the present data by itself.
    if (!restores.some(({ node, app }) => node === context.network.self && set.apps.some(({ name }) => name === app)))
      await this.take(plan.body, set)
  }

  private async hostsWithSnapshots(
    group: string,
    isWanted: (app: string) => boolean,
    signal: AbortSignal,
  ): Promise<NodeId[]> {
    const { context, peers } = this.parts
    const instances = peers
      .members(group)
      .filter(isReachable)
      .flatMap(({ id, layers }) => layers.filter(({ layer }) => isWanted(layer)).map(layer => ({ id, ...layer })))
    // The same deploy may just have turned snapshots on, before gossip says so.
    const configured = new Set<string>()
    for (const app of new Set(instances.map(({ layer }) => layer)))
      if ((await context.ledger.target(app, signal))?.release?.run.data !== undefined) configured.add(app)
    return instances.filter(({ layer, snapshots }) => snapshots || configured.has(layer)).map(({ id }) => id)
  }

  private async takeForPreDeploy({ body }: Statement<Plan>): Promise<void> {
    const { context, sets } = this.parts
    const release = body.preDeploy && (await context.manifest(body.image, context.signal))?.release
    for (const set of release === undefined ? [] : sets.recent()) {
      const isOwn = set.apps.some(({ name }) => name === body.layer)
      const isOfStack = set.stack !== undefined && set.stack === release?.run.stack
      if ((isOwn || isOfStack) && (set.settings ?? (isOwn ? release?.run.data : undefined)) !== undefined)
        await this.take(body, set)
    }
  }

  private isDone({ generation, layer, image }: Plan, { lead, apps }: DataSet): boolean {
    const taken = this.parts.store.activeOf(lead.name)?.catalog.snapshots ?? []
    return (
      taken.some(({ before }) => before?.generation === generation) ||
      this.skipped.get(lead.name) === generation ||
      apps.some(app => app.name === layer && app.image === image)
    )
  }

  private async take(plan: Plan, found: DataSet): Promise<void> {
    const { context, operations, snapshots, onSet } = this.parts
    const { layer, previous, version, generation, force } = plan
    const app = found.lead.name
    if (this.isDone(plan, found)) return
    try {
      await operations.untilFree(
        found.writers.map(({ name }) => name),
        PATIENCE_MS,
        force ? 'stop it' : 'fail',
      )
      await onSet(app, async (set, operation) => {
        // The release may be the fix for an app that does not run, or has lost its data.
        const isPossible =
          set.settings?.dump === undefined
            ? !(await set.lead.driver.data?.loss())
            : set.lead.control.shell() !== undefined
        if (this.isDone(plan, set) || !isPossible) return
        const own = appIn(set, layer)
        const from = own?.workload.run.stopped?.image ?? own?.image ?? previous
        const take = (signal: AbortSignal): Promise<unknown> =>
          snapshots.take(
            set,
            { reason: 'deploy', before: { app: layer, from, to: version, generation } },
            { ...operation, signal },
          )
        // A dump that hangs must not hold up the release that fixes it.
        await take(
          force && set.settings?.dump !== undefined ? timeLimit(PATIENCE_MS, operation.signal) : operation.signal,
        )
      })
    } catch (error) {
      const { code, message } = toFleetError(error)
      if (!force || context.signal.aborted)
        throw new FleetError(code, `${message}; to go on without a snapshot, deploy again with --force`)
      this.skipped.set(app, generation)
      context.node.audit.note({
        kind: 'data',
        subject: app,
        text: `going on, since ${version} is forced: ${message}`.slice(0, LIMITS.reason),
      })
    }
  }
}
