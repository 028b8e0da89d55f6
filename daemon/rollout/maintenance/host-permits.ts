import { AGENT_LAYER, type NodeId } from '../../../protocol/index.ts'
import type { LedgerValue, Permit, ProposerOutcome } from '../../../rollout/index.ts'
import { coversApps } from '../../../rollout/index.ts'
import { wallClock } from '../../base/clock.ts'
import type { NodeContext } from '../../cluster/node-context.ts'
import type { GroupLedgers } from '../../ledger/index.ts'
import type { LayerView } from '../layer/layer.ts'
import { type CountedLayer, listedLayers } from '../layer/layer-limit.ts'
import { awaitMemberList, NO_MEMBER_LIST } from '../member-list.ts'

type HostLayer = CountedLayer & Pick<LayerView, 'status'>

/** The purpose of a whole-host permit: a reboot or a drain. `renew` replaces the lost permit of an ongoing drain. */
export type HostPermitPurpose = { readonly reboot: string } | { readonly drain: true; readonly renew?: true }

/** Manages whole-host permits, which count against the budget of every app on the host and survive a daemon restart. */
export interface HostPermits {
  /** Requests a permit for the whole host. Idempotent. If none was granted, `answer` says why. */
  take(
    purpose: HostPermitPurpose,
    signal: AbortSignal,
  ): Promise<{ permit: Permit | undefined; answer: ProposerOutcome }>
  /** Whether the permit counts against the disruption budget of every app that the host has now. */
  covers(permit: Permit): boolean
  /** Releases a permit. `gone` is true if a quorum confirms that the ledger no longer has it. */
  release(token: number, reason: string, signal: AbortSignal): Promise<{ gone: boolean; answer: ProposerOutcome }>
}

/**
 * Finds the first layer that runs an image but does not pass its checks. Such a layer keeps the host out of service.
 */
export const unhealthyLayer = <One extends Pick<LayerView, 'health' | 'status'>>(
  layers: readonly One[],
): One | undefined => layers.find(layer => layer.status().digest !== null && layer.health().health !== 'passing')

/**
 * Lists the apps that go down with the host. The fleetd layer and stopped apps are left out: they serve no traffic, so
 * their budgets do not apply.
 */
export const appsOn = (layers: readonly HostLayer[]): string[] =>
  listedLayers(layers.filter(layer => layer.name !== AGENT_LAYER && layer.status().completed !== 'stopped')).map(
    ({ name }) => name,
  )

export const permitFor = (value: LedgerValue, node: NodeId, purpose: HostPermitPurpose): Permit | undefined =>
  value.permits.find(
    held =>
      held.node === node &&
      ('reboot' in purpose ? held.kind === 'reboot' && held.holder === purpose.reboot : held.kind === 'drain'),
  )

export function createHostPermits(
  context: NodeContext,
  { name, zone }: { readonly name: string; readonly zone: string },
  groups: GroupLedgers,
  layers: readonly HostLayer[],
): HostPermits {
  const { directory, audit, log } = context
  const node = context.network.self
  const group = (): string => context.labels().group
  const logAndAudit = (kind: 'permit-taken' | 'permit-returned', token: number, text: string): void => {
    log.info({ token, event: kind }, text)
    audit.note({ kind, subject: 'host', text, detail: { token: `${token}` } })
  }
  return {
    async take(purpose, signal) {
      if (!(await awaitMemberList(context, groups.known, signal))) return { permit: undefined, answer: NO_MEMBER_LIST }
      const unavailable = directory.notServingByApp(group(), node)
      const apps = appsOn(layers)
      const asked = { type: 'grant', node, name, zone, apps, unavailable, ...purpose, now: wallClock() } as const
      const answer = await groups.propose(group(), asked, signal)
      const permit = answer.type === 'no-quorum' ? undefined : permitFor(answer.value, node, purpose)
      if (permit !== undefined && answer.type === 'committed')
        logAndAudit(
          'permit-taken',
          permit.token,
          `group ${group()} granted permit ${permit.token}, which allows the host to ${'reboot' in purpose ? 'restart' : 'be drained'}`,
        )
      return { permit, answer }
    },
    covers: permit => coversApps(permit, appsOn(layers)),
    async release(token, reason, signal) {
      const action = { type: 'release', node, token, outcome: 'ok', reason, now: wallClock() } as const
      const answer = await groups.propose(group(), action, signal)
      const gone =
        answer.type !== 'no-quorum' && !answer.value.permits.some(held => held.node === node && held.token === token)
      if (gone) logAndAudit('permit-returned', token, `released permit ${token}: ${reason}`)
      return { gone, answer }
    },
  }
}
