// What a rollout does with data: snapshots before a release first touches it, and the restores that its plan lists.
import {
  assertMayUseData,
  type Catalog,
  type Digest,
  FleetError,
  isReachable,
  type Manifest,
  type NodeId,
  type Plan,
  type Statement,
  settings,
  toFleetError,
} from '../../protocol/index.ts'
import { type DataSet, usesOf } from './data-set.ts'
import { LongRequests } from './long-requests.ts'
import type { Operation } from './operations.ts'
import type { DataParts } from './parts.ts'
import { usesOfCatalog } from './repositories/holder.ts'
import { PREPARE } from './repositories/wire.ts'
import { type ForPlan, incomingOf } from './restore/restore.ts'
import { isDump } from './restore/sources.ts'
import { readRestored } from './restore/swap.ts'

type Restore = NonNullable<Plan['restores']>[number]

/** Each of these can be repeated. If one throws, the rollout must wait. */
export class RolloutData {
  private readonly requests = new LongRequests<true>()
  /** The app and generation of the last snapshot that a forced plan went without. */
  private skipped: string | undefined

  constructor(private readonly parts: DataParts) {
    parts.peers.serve(PREPARE, async ({ app, generation }) => {
      const { context, operations } = parts
      const plan = await context.ledger.activePlan(app, generation, context.signal)
      if (plan === undefined) throw new FleetError('conflict', `it knows of no rollout ${generation} of ${app}`)
      return (await this.requests.join(plan.id, () => operations.own(this.prepare(plan)))) === true
    })
  }

  /** Call when this host has unpacked a plan's release. Has every host do what must come before any switches. */
  async staged(plan: Statement<Plan>, signal: AbortSignal): Promise<void> {
    const { context, peers } = this.parts
    const { layer: app, generation, group, restores = [] } = plan.body
    if (plan.body.preDeploy === undefined && restores.length === 0) return
    if ((await context.ledger.activePlan(app, generation, signal)) === undefined) return
    const migrated = this.migratedBy(plan)
    const withSnapshots = peers
      .members(group)
      .filter(
        member => isReachable(member) && member.layers.some(({ layer, snapshots }) => snapshots && migrated(layer)),
      )
    const isWanted = this.releaseOf(plan)?.run.data !== undefined && migrated(app)
    const hosts = new Set<NodeId>([
      ...restores.map(({ node }) => node),
      ...withSnapshots.map(({ id }) => id),
      ...(isWanted ? [context.network.self] : []),
    ])
    const ask = async (node: NodeId): Promise<void> => {
      try {
        while (!(await peers.ask(node, PREPARE, { app, generation }, signal))) signal.throwIfAborted()
      } catch (error) {
        const { code, message } = toFleetError(error)
        const host = context.node.directory.find(node)?.name ?? node
        if (restores.length > 0 || !plan.body.force) throw new FleetError(code, `${host}: ${message}`)
      }
    }
    await Promise.all([...hosts].map(ask))
  }

  /** Call before the app goes out of service for a plan, and before it switches. */
  async beforeSwitch(plan: Statement<Plan>): Promise<void> {
    const { layer, restores = [], purpose } = plan.body
    const set = this.parts.sets.find(layer)
    // A restore keeps the present data by itself.
    const isRestored = restores.some(
      ({ node, app }) => node === this.self && set?.writers.some(({ name }) => name === app),
    )
    const isWanted = (set?.settings ?? this.releaseOf(plan)?.run.data) !== undefined
    if (
      set === undefined ||
      !isWanted ||
      isRestored ||
      purpose === 'restart' ||
      this.releaseOf(plan)?.undeploy === 'purge'
    )
      return
    await this.snapshotFor(plan, layer)
  }

  /** Call right before the app switches to a plan's release. If the plan restores its data, the app stays stopped. */
  async restoreFor(plan: Statement<Plan>): Promise<void> {
    const { layer, image, generation, restores = [] } = plan.body
    for (const restore of restores.filter(({ node, app }) => node === this.self && app === layer))
      await this.restore(plan, restore, { generation, until: { app: layer, image } })
  }

  /** Call before the app goes back from a plan, to `image` if it has switched. Puts back the data that the plan replaced. */
  async undo(plan: Statement<Plan>, image: Digest | undefined): Promise<void> {
    const { layer, generation, restores = [] } = plan.body
    if (!restores.some(({ node, app }) => node === this.self && app === layer)) return
    await this.parts.onSet(layer, async (set, operation) => {
      await this.parts.restores.recover(set.work)
      const last = await readRestored(set.work)
      if (last?.generation !== generation || last.undo === null) return
      await this.unpack(plan, { ...last.undo, app: layer }, set, operation)
      await this.parts.restores.finish(set, operation, {
        generation,
        isUndo: true,
        until: image && { app: layer, image },
      })
      this.note(plan, layer, `put back the data of ${layer} from before ${plan.body.version}`)
    })
  }

  private get self(): NodeId {
    return this.parts.context.network.self
  }

  private releaseOf({ body }: Statement<Plan>): Manifest['release'] {
    return this.parts.context.host.manifestOf(body.image)?.release
  }

  /** Returns a test for the apps whose data a plan's pre-deploy command may change: all of its stack. */
  private migratedBy(plan: Statement<Plan>, release = this.releaseOf(plan)): (app: string) => boolean {
    const { layer, preDeploy } = plan.body
    const stack = release?.run.stack
    if (preDeploy === undefined) return () => false
    return app => app === layer || (typeof stack === 'string' && settings.nameInStack(app, stack) !== undefined)
  }

  private async prepare(plan: Statement<Plan>): Promise<true> {
    const { context, sets } = this.parts
    const { layer, generation, image, restores = [] } = plan.body
    const own = restores.filter(({ node }) => node === this.self)
    for (const restore of own) await this.restore(plan, restore, { generation }, restore.app === layer)
    const release = (await context.manifest(image, context.signal))?.release
    const migrated = this.migratedBy(plan, release)
    for (const { lead, writers, stack, settings: data } of sets.recent()) {
      const isOwn = writers.some(({ name }) => name === layer)
      const isWanted = isOwn
        ? (data ?? release?.run.data) !== undefined
        : data !== undefined && stack === release?.run.stack
      if (isWanted && writers.some(({ name }) => migrated(name))) await this.snapshotFor(plan, lead.name)
    }
    return true
  }

  private snapshotFor({ body }: Statement<Plan>, app: string): Promise<void> {
    const { snapshots, store, onSet } = this.parts
    const isTaken = ({ lead }: DataSet): boolean =>
      store.activeOf(lead.name)?.catalog.snapshots.some(({ before }) => before?.generation === body.generation) === true
    return onSet(app, async (set, operation) => {
      const updated = set.writers.find(({ name }) => name === body.layer)
      if (isTaken(set) || this.skipped === `${set.lead.name} ${body.generation}` || updated?.image === body.image)
        return
      // The release may be the fix for an app that does not run, or has lost its data.
      if (
        set.settings?.dump === undefined ? await set.lead.driver.data?.loss() : set.lead.control.shell() === undefined
      )
        return
      const before = {
        app: body.layer,
        from: updated?.image ?? body.previous,
        to: body.version,
        generation: body.generation,
      }
      await snapshots.take(set, { reason: 'deploy', before }, operation).catch(error => {
        const { code, message } = toFleetError(error)
        if (!body.force)
          throw new FleetError(code, `${message}; to go on without a snapshot, deploy again with --force`)
        this.skipped = `${set.lead.name} ${body.generation}`
        this.parts.context.node.audit.note({
          kind: 'data',
          subject: set.lead.name,
          text: `going on, as ${body.version} is forced: ${message}`,
        })
      })
    })
  }

  /** With `onlyUnpacks`, files are not put in place yet. A dump is, since that needs the app to be running. */
  private restore(plan: Statement<Plan>, restore: Restore, how: ForPlan, onlyUnpacks = false): Promise<void> {
    const { restores, onSet } = this.parts
    return onSet(restore.app, async (set, operation) => {
      try {
        await restores.recover(set.work)
        if ((await readRestored(set.work))?.generation === how.generation) return
        await this.unpack(plan, restore, set, operation)
        if (onlyUnpacks && !(await isDump(incomingOf(set)))) return
        const { snapshot } = await restores.finish(set, operation, how)
        const kept = snapshot && `, and took snapshot ${snapshot.id.slice(0, 8)}`
        this.note(
          plan,
          restore.app,
          `restored ${restore.app} from snapshot ${restore.snapshot.slice(0, 8)} for ${plan.body.version}${kept ?? ''}`,
        )
      } catch (error) {
        const { code, message } = toFleetError(error)
        throw new FleetError(code, `cannot restore ${restore.app}: ${message}`)
      }
    })
  }

  private unpack(
    { signers, body }: Statement<Plan>,
    restore: Omit<Restore, 'node'>,
    set: DataSet,
    operation: Operation,
  ): Promise<void> {
    const { policy } = this.parts.context.node.trust.demand()
    assertMayUseData(policy, signers, usesOf(set, body.group))
    const assertMayRead = (catalog: Catalog): void => assertMayUseData(policy, signers, usesOfCatalog(catalog))
    const source = {
      type: 'fleet',
      group: body.group,
      app: restore.app,
      repository: restore.repository,
      snapshot: restore.snapshot,
    } as const
    return this.parts.restores.prepare(
      set,
      source,
      { assertMayRead, order: null, key: null, isTrusted: false },
      operation,
    )
  }

  private note({ signers, body }: Statement<Plan>, app: string, text: string): void {
    const detail = { layer: app, generation: `${body.generation}` }
    this.parts.context.node.audit.note({ kind: 'data', subject: app, by: signers.join(' '), text, detail })
  }
}
