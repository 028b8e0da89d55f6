import type { Dependencies, NodeId, Plan, Statement } from '../../../protocol/index.ts'
import { asAppLedger, isRefusal } from '../../../rollout/index.ts'
import { NODES } from './fixtures.ts'
import { type Group, group } from './group.ts'

export const HOST: NodeId = NODES[0]!

/** A step of stack `shop`, by the name of its service. Its plan has one host unless it says otherwise. */
export type Service = Partial<Dependencies> & Partial<Plan> & { readonly keep?: true }
export type Services = Readonly<Record<string, Service>>

const planFor = (service: string, rest: Partial<Plan> = {}): Partial<Plan> => ({
  layer: `shop-${service}`,
  roster: [HOST],
  onFailure: 'stop',
  ...rest,
})

/** Drafts the plans of a stack deploy. The release of each service is `SERVICE:VERSION`. */
export function draftStack(ledger: Group, services: Services, version = 'v2', name = 'shop'): Statement<Plan>[] {
  const first = ledger.value.generation + 1
  return Object.entries(services).map(([service, { healthy = [], started = [], keep, ...rest }], position, all) => {
    const stack = { name, first, plans: all.length, after: { healthy, started }, ...(keep && { keep }) }
    const fields = { layer: `${name}-${service}`, generation: first + position, stack, ...rest }
    return ledger.draft(rest.version ?? `${service}:${version}`, planFor(service, fields))
  })
}

/** Creates a test driver for stack `shop`, in a group where these services run `v1`. */
export function shop(deployed: readonly string[] = [], ledger: Group = group('per-app')) {
  const ask = (service: string, node: NodeId) =>
    ({ type: 'grant', node, app: `shop-${service}`, zone: 'z', unavailable: [] }) as const
  const self = {
    ledger,
    app: (service: string) => ledger.app(`shop-${service}`),
    deploy: () => asAppLedger(ledger.value).stacks!.findLast(({ name }) => name === 'shop')!,
    /** The deploy's phase, followed by the state of each step. */
    states: () => [self.deploy().phase, ...self.deploy().steps.map(({ state }) => state)].join(' '),
    start(services: Services, version?: string) {
      ledger.act({ type: 'start-stack', plans: draftStack(ledger, services, version) })
      return self
    },
    /** Rolls out a release of one service, outside any stack deploy. */
    roll(service: string, version: string, rest?: Partial<Plan>) {
      ledger.roll(`${service}:${version}`, planFor(service, rest))
      return self
    },
    mayUpdate: (service: string, node = HOST) => !isRefusal(ledger.attempt(ask(service, node))),
    grant(service: string, node = HOST) {
      ledger.act(ask(service, node))
      return self
    },
    /** Has a host take its turn, forward or back. */
    update(service: string, outcome: 'ok' | 'rolledback' = 'ok', node = HOST) {
      self.grant(service, node).ledger.release(node, `shop-${service}`, outcome)
      return self
    },
    move(move: 'begin' | 'revert', service: string) {
      ledger.act({ type: 'stack-step', generation: self.app(service).generation, move })
      return self
    },
    order(type: 'pause' | 'abort' | 'undo', service: string) {
      ledger.act({ type, reason: '', meant: { generation: self.app(service).generation, wave: 0 } })
      return self
    },
  }
  for (const service of deployed) self.roll(service, 'v1')
  return self
}
