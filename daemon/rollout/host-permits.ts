import type { Logger } from 'pino'
import type { Millis, NodeId } from '../../protocol/index.ts'
import type { Down, LedgerValue, Permit } from '../../rollout/index.ts'
import type { Noting } from '../cluster/audit/index.ts'
import type { Proposal } from '../ledger/access.ts'
import type { Groups } from '../ledger/cache.ts'
import type { Layer } from './layer.ts'

/** What this host as a whole is to be out of service for: a restart that a client on it asks for, or an operator's drain. */
/** `renew`: it was drained before its ledger was recovered. */
export type Purpose = { readonly reboot: string } | { readonly drain: true; readonly renew?: true }

/** Permits for this host as a whole, of the same ledger and budget as everything voluntary. They outlive the daemon. */
export interface HostPermits {
  /** Asking again changes nothing. Undefined where the ledger granted none: the answer says why. */
  take(purpose: Purpose, signal: AbortSignal): Promise<{ permit: Permit | undefined; answer: Proposal }>
  /** `gone` once a quorum says that the register has no such permit (any more). */
  giveBack(token: number, reason: string, signal: AbortSignal): Promise<{ gone: boolean; answer: Proposal }>
}

export interface HostPermitsInit {
  readonly node: NodeId
  readonly zone: string
  readonly group: () => string
  readonly groups: Pick<Groups, 'propose'>
  /** Members of the group that this node believes to be down. */
  readonly down: () => readonly Down[]
  readonly note: Noting
  readonly now: () => Millis
  readonly log: Logger
}

/** The first layer that runs something and does not pass its checks: as long as there is one, nobody may count on this host. */
export const unwellLayer = <One extends Pick<Layer, 'health' | 'status'>>(layers: readonly One[]): One | undefined =>
  layers.find(layer => layer.status().digest !== null && layer.health().health !== 'passing')

export const permitFor = (value: LedgerValue, node: NodeId, purpose: Purpose): Permit | undefined =>
  value.permits.find(
    held =>
      held.node === node &&
      ('reboot' in purpose ? held.kind === 'reboot' && held.holder === purpose.reboot : held.kind === 'drain'),
  )

export function createHostPermits({ node, zone, group, groups, down, note, now, log }: HostPermitsInit): HostPermits {
  const say = (kind: 'permit-taken' | 'permit-returned', token: number, text: string): void => {
    log.info({ token, event: kind }, text)
    note({ kind, subject: 'host', text, detail: { token: `${token}` } })
  }
  return {
    async take(purpose, signal) {
      const asked = { type: 'grant', node, zone, unavailable: down(), ...purpose, now: now() } as const
      const answer = await groups.propose(group(), asked, signal)
      const permit = answer.type === 'no-quorum' ? undefined : permitFor(answer.value, node, purpose)
      if (permit !== undefined && answer.type === 'committed')
        say(
          'permit-taken',
          permit.token,
          `the host may ${'reboot' in purpose ? 'restart' : 'be drained'} under permit ${permit.token} of group ${group()}`,
        )
      return { permit, answer }
    },
    async giveBack(token, reason, signal) {
      const action = { type: 'release', node, token, outcome: 'ok', reason, now: now() } as const
      const answer = await groups.propose(group(), action, signal)
      const gone =
        answer.type !== 'no-quorum' && !answer.value.permits.some(held => held.node === node && held.token === token)
      if (gone) say('permit-returned', token, `${reason}, and permit ${token} is given back`)
      return { gone, answer }
    },
  }
}
