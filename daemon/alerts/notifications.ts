// Answers `fleetctl notify list` and `notify test` on any member, by asking the hosts that hold the targets.
import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../membership/index.ts'
import {
  FleetError,
  millis,
  type NotifyAttempt,
  type NotifyTargetView,
  notifyNameOf,
  notifySecretOf,
  type Result,
  type Secret,
  type Statement,
  toFleetError,
} from '../../protocol/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import { isTrusted, type Secrets } from '../host/secrets/index.ts'
import { REQUEST_TIMEOUT_MS } from './deliver.ts'
import type { Notifier } from './notifier.ts'
import { sendersOf } from './targets.ts'

const CONCURRENCY = 16
const STATE_TIMEOUT_MS = 2_000

type Signed = Statement<Secret>

export class Notifications {
  constructor(
    private readonly node: NodeContext,
    private readonly secrets: Pick<Secrets, 'catalog'>,
    private readonly notifier: Pick<Notifier, 'stateAt' | 'testAt'>,
  ) {}

  async list(signal: AbortSignal): Promise<Result<'GET /v1/notifications'>> {
    const { found, unknown } = await this.find(null, signal)
    const byName = [...Map.groupBy(found, ({ body }) => notifyNameOf(body.name)!)].sort(([a], [b]) => (a < b ? -1 : 1))
    return { targets: await Promise.all(byName.map(([name, copies]) => this.viewOf(name, copies, signal))), unknown }
  }

  async test(
    name: string,
    onAttempt: (attempt: NotifyAttempt) => Promise<void>,
    signal: AbortSignal,
  ): Promise<{ attempts: NotifyAttempt[] }> {
    const { found } = await this.find(notifySecretOf(name), signal)
    if (found.length === 0)
      throw new FleetError('not-found', `there is no notification target ${name}; see "fleetctl notify list"`)
    const attempts: NotifyAttempt[] = []
    for (const { id, name: host } of this.sendersOf(found)) {
      const asked = this.notifier.testAt(id, name, timeLimit(REQUEST_TIMEOUT_MS + STATE_TIMEOUT_MS, signal))
      const problem = await asked.catch(error => toFleetError(error).message)
      attempts.push({ host, problem })
      await onAttempt({ host, problem })
      if (problem === null || signal.aborted) break
    }
    return { attempts }
  }

  /** Finds the secrets of all targets, or of one, in every group. */
  private async find(secret: string | null, signal: AbortSignal): Promise<{ found: Signed[]; unknown: string[] }> {
    const { directory } = this.node
    const groups = directory.groups().filter(directory.sizeOf).sort()
    const catalogs = await pLimit(CONCURRENCY).map(groups, group =>
      this.secrets.catalog(group, secret, signal).catch(() => undefined),
    )
    const found = catalogs
      .flatMap(catalog => [...(catalog?.newest.values() ?? [])])
      .filter(({ body }) => body.payload !== null && notifyNameOf(body.name) !== undefined)
    return { found, unknown: groups.filter((_, at) => catalogs[at] === undefined) }
  }

  private sendersOf(copies: readonly Signed[]): MemberSnapshot[] {
    const bodies = copies.map(({ body }) => body)
    return sendersOf(this.node, {
      heldIn: bodies.map(({ group }) => group),
      hosts: bodies.flatMap(({ hosts }) => hosts),
    })
  }

  private async viewOf(name: string, copies: readonly Signed[], signal: AbortSignal): Promise<NotifyTargetView> {
    const ask = async ({ id, name: sender }: MemberSnapshot) => {
      const state = await this.notifier.stateAt(id, name, timeLimit(STATE_TIMEOUT_MS, signal)).catch(() => null)
      return state === null ? [] : { sender, ...state }
    }
    const states = (await Promise.all(this.sendersOf(copies).map(ask))).flat()
    const [first] = states
    const failing = states.find(({ problem }) => problem !== null)
    const problems = [
      first === undefined && 'no reachable host can send to it',
      failing && `${failing.sender} cannot send to it: ${failing.problem}`,
      !copies.every(each => isTrusted(this.node.trust.demand(), each)) && 'it was added by a former operator',
    ]
    const times = states.flatMap(({ sentAt }) => sentAt ?? [])
    return {
      name,
      format: first?.format ?? null,
      host: first?.host ?? null,
      groups: first?.groups ?? [],
      heldIn: copies.map(({ body }) => body.group),
      senders: states.map(({ sender }) => sender),
      sentAt: times.length === 0 ? null : millis(Math.max(...times)),
      problem: problems.find(each => typeof each === 'string') ?? null,
    }
  }
}
