import pLimit from 'p-limit'
import type { MemberSnapshot } from '../../../membership/index.ts'
import { type Catalog, capabilitiesOf, isReachable, type NodeId, type Statement } from '../../../protocol/index.ts'
import { withDeadline } from '../../base/time-limit.ts'
import type { Rpc } from '../../network/rpc/define.ts'
import type { DataContext } from '../context.ts'
import type { RepositoryStore } from './store.ts'
import { GET_CATALOG, LIST, REQUEST_TIMEOUT_MS } from './wire.ts'

const AT_ONCE = 16

export interface Answers<T> {
  readonly answers: readonly { readonly member: MemberSnapshot; readonly answer: T }[]
  /** Names. */
  readonly unreachable: string[]
}

/** Where a repository is. */
export interface Located {
  /** The newest catalog first. */
  readonly holders: readonly { readonly node: NodeId; readonly sequence: number; readonly isWhole: boolean }[]
  readonly unreachable: readonly string[]
}

/** Asks hosts about snapshots, this one included. */
export class DataPeers {
  private readonly handlers = new Map<string, (request: never, from: NodeId) => unknown>()

  constructor(
    private readonly context: DataContext,
    private readonly store: RepositoryStore,
  ) {}

  serve<Q, A>(rpc: Rpc<Q, A>, handler: (request: Q, from: NodeId) => A | Promise<A>): void {
    rpc.serve(this.context.network, handler)
    this.handlers.set(rpc.service, handler)
  }

  async ask<Q, A>(node: NodeId, rpc: Rpc<Q, A>, request: Q, signal: AbortSignal): Promise<A> {
    const { network } = this.context
    if (node === network.self) return this.handlers.get(rpc.service)!(request as never, node) as A
    return withDeadline(signal, REQUEST_TIMEOUT_MS, limit => rpc.call(network, node, request, limit))
  }

  /** The members of a group that have not left, and whose fleetd has snapshots. */
  members(group: string): MemberSnapshot[] {
    return this.context.node.directory
      .inGroup(group)
      .filter(member => member.status !== 'left' && capabilitiesOf(member).holdsSnapshots)
  }

  async askGroup<T>(group: string, ask: (member: MemberSnapshot) => Promise<T>): Promise<Answers<T>> {
    const unreachable: string[] = []
    const askOne = async (member: MemberSnapshot): Promise<Answers<T>['answers']> => {
      const answer = isReachable(member) ? await ask(member).catch(() => undefined) : undefined
      if (answer === undefined) unreachable.push(member.name)
      return answer === undefined ? [] : [{ member, answer }]
    }
    const limit = pLimit(AT_ONCE)
    const answers = await Promise.all(this.members(group).map(member => limit(askOne, member)))
    return { answers: answers.flat(), unreachable: unreachable.sort() }
  }

  async locate(
    { group, app, repository }: Pick<Catalog, 'group' | 'app' | 'repository'>,
    signal: AbortSignal,
  ): Promise<Located> {
    const { answers, unreachable } = await this.askGroup(group, ({ id }) => this.ask(id, LIST, { group, app }, signal))
    const holders = answers.flatMap(({ member, answer }) =>
      answer.held.filter(held => held.repository === repository).map(held => ({ ...held, node: member.id })),
    )
    return { holders: holders.sort((a, b) => b.sequence - a.sequence), unreachable }
  }

  /** Undefined if the host does not answer with a catalog of that repository. */
  async catalogFrom(node: NodeId, repository: string, signal: AbortSignal): Promise<Statement<Catalog> | undefined> {
    try {
      const bytes = await this.ask(node, GET_CATALOG, repository, signal)
      const statement = bytes === null ? undefined : this.store.open(bytes)
      return statement?.body.repository === repository ? statement : undefined
    } catch {
      return undefined
    }
  }
}
