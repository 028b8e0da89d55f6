// Carries out the restores that a plan lists, for `rollback --with-data`.
import {
  assertMayUseData,
  type Digest,
  FleetError,
  type Plan,
  type Statement,
  toFleetError,
  type Use,
} from '../../../protocol/index.ts'
import { type DataSet, usesOf } from '../data-set.ts'
import type { Operation } from '../operations.ts'
import type { DataParts } from '../parts.ts'
import { incomingOf } from '../restore/incoming.ts'
import type { ForPlan } from '../restore/restore.ts'
import { isDump } from '../restore/sources.ts'
import { readRestored } from '../restore/swap.ts'
import { PlanRequests } from './requests.ts'

type Restore = NonNullable<Plan['restores']>[number]

/** Each of these can be repeated. If one throws, the rollout must wait. */
export class PlanRestores {
  private readonly unpacking: PlanRequests
  private readonly restoring: PlanRequests

  constructor(private readonly parts: DataParts) {
    this.unpacking = new PlanRequests(parts, 'snapshot-unpack', plan => this.forEachDue(plan, async () => undefined))
    this.restoring = new PlanRequests(parts, 'snapshot-restore', plan => this.restoreEarly(plan))
  }

  /** Call when this host has unpacked a plan's release. Has the hosts unpack the snapshots, which changes nothing. */
  staged(plan: Statement<Plan>, signal: AbortSignal): Promise<void> {
    return this.ask(this.unpacking, plan, signal)
  }

  /** Call with a permit, before the app is drained. Restores the other apps, and loads dumps, which need a running app. */
  beforeDrain(plan: Statement<Plan>): Promise<void> {
    return this.ask(this.restoring, plan, this.parts.context.signal)
  }

  /** Call right before the app switches to a plan's release. If the plan restores its files, it stays stopped. */
  beforeFlip(plan: Statement<Plan>): Promise<void> {
    const { layer, image, generation } = plan.body
    return this.forEachDue(plan, async (restore, set, operation) => {
      if (restore.app === layer)
        await this.finish(plan, restore, { generation, until: { app: layer, image } }, set, operation)
    })
  }

  /** Call before the app goes back from a plan, to `image` if it has switched. Puts back the files that the plan replaced. */
  async undo(plan: Statement<Plan>, image: Digest | undefined): Promise<void> {
    const { restores, onSet } = this.parts
    const { layer, generation, version } = plan.body
    if (!this.ownOf(plan).some(({ app }) => app === layer)) return
    await onSet(layer, async (set, operation) => {
      await restores.recover(set.work)
      const last = await readRestored(set.work)
      if (last?.generation !== generation || last.state !== 'replaced' || last.before === null) return
      await this.unpack(plan, { ...last.before, app: layer }, set, operation)
      await restores.finish(set, operation, {
        plan: { generation, isUndo: true, until: image && { app: layer, image } },
      })
      this.note(plan, layer, `put back the data of ${layer} from before ${version}`)
    })
  }

  private async ask(requests: PlanRequests, plan: Statement<Plan>, signal: AbortSignal): Promise<void> {
    const { layer, generation, restores } = plan.body
    // A host that catches up after the rollout only takes its release.
    if (restores !== undefined && (await this.parts.context.ledger.activePlan(layer, generation, signal)) !== undefined)
      await requests.ask(
        restores.map(({ node }) => node),
        plan,
        signal,
      )
  }

  private ownOf({ body }: Statement<Plan>): Restore[] {
    return (body.restores ?? []).filter(({ node }) => node === this.parts.context.network.self)
  }

  private restoreEarly(plan: Statement<Plan>): Promise<void> {
    const { context } = this.parts
    const { layer, generation } = plan.body
    return this.forEachDue(plan, async (restore, set, operation) => {
      if (restore.app === layer && !(await isDump(incomingOf(set)))) return
      if (!(await context.ledger.hasBegun(layer, operation.signal)))
        throw new FleetError('conflict', `no host has a permit to update ${layer}`)
      context.assertConsent(plan.id)
      await this.finish(plan, restore, { generation }, set, operation)
    })
  }

  /** Unpacks each of this host's restores that is not done, and then calls `work`. */
  private async forEachDue(
    plan: Statement<Plan>,
    work: (restore: Restore, set: DataSet, operation: Operation) => Promise<void>,
  ): Promise<void> {
    const { restores, onSet } = this.parts
    for (const restore of this.ownOf(plan))
      await onSet(restore.app, async (set, operation) => {
        await restores.recover(set.work)
        const last = await readRestored(set.work)
        if (last?.generation === plan.body.generation && ['replaced', 'loaded'].includes(last.state)) return
        await this.unpack(plan, restore, set, operation)
        await work(restore, set, operation)
      }).catch(error => {
        const { code, message } = toFleetError(error)
        throw new FleetError(code, `cannot restore ${restore.app}: ${message}`)
      })
  }

  private async finish(
    plan: Statement<Plan>,
    { app, snapshot }: Restore,
    how: ForPlan,
    set: DataSet,
    operation: Operation,
  ): Promise<void> {
    const { snapshot: saved } = await this.parts.restores.finish(set, operation, { plan: how })
    const kept = saved === undefined ? '' : `, and took snapshot ${saved.id.slice(0, 8)}`
    this.note(plan, app, `restored ${app} from snapshot ${snapshot.slice(0, 8)} for ${plan.body.version}${kept}`)
  }

  private unpack(
    { signers, body: { group } }: Statement<Plan>,
    { app, repository, snapshot }: Omit<Restore, 'node'>,
    set: DataSet,
    operation: Operation,
  ): Promise<void> {
    const { policy } = this.parts.context.node.trust.demand()
    const assertMayRead = (uses: readonly Use[]): void => assertMayUseData(policy, signers, uses)
    assertMayRead(usesOf(set, group))
    const access = { assertMayRead, order: null, key: null, isTrusted: false }
    return this.parts.restores.prepare(set, { type: 'fleet', group, app, repository, snapshot }, access, operation)
  }

  private note({ signers, body }: Statement<Plan>, app: string, text: string): void {
    const detail = { layer: app, generation: `${body.generation}` }
    this.parts.context.node.audit.note({ kind: 'data', subject: app, by: signers.join(' '), text, detail })
  }
}
