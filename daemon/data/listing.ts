// Gathers what a group's hosts have of its apps' snapshots.
import type { MemberSnapshot } from '../../membership/index.ts'
import { type Catalog, isReachable, type RepositoryView, type Result, type Statement } from '../../protocol/index.ts'
import type { DataParts } from './parts.ts'
import { signerOf } from './repositories/repository.ts'
import { LIST, VERIFY } from './repositories/wire.ts'

interface Held {
  readonly member: MemberSnapshot
  readonly sequence: number
  readonly isWhole: boolean
}

const hostOf = ({ id, name }: MemberSnapshot): Pick<RepositoryView['owner'], 'node' | 'name'> => ({ node: id, name })

function viewOf({ context }: DataParts, statement: Statement<Catalog>, holders: readonly Held[]): RepositoryView {
  const { repository, group, app, apps, stack, since, state, host, sealedKeys, snapshots } = statement.body
  const node = signerOf(statement)
  const owner = context.node.directory.find(node)
  const runsApp =
    owner?.group === group &&
    owner.status !== 'left' &&
    owner.layers.some(({ layer, digest }) => layer === app && digest !== null)
  return {
    repository,
    group,
    app,
    apps,
    stack,
    since,
    isDamaged: state === 'damaged',
    owner: { node, name: owner?.name ?? host, reachable: isReachable(owner), runsApp },
    sealedKeys: sealedKeys.map(({ operator, sealed }) => ({
      operator,
      sealed: Buffer.from(sealed).toString('base64'),
    })),
    snapshots: snapshots.map(({ sequence, ...snapshot }) => ({
      ...snapshot,
      hosts: holders.filter(held => held.isWhole && held.sequence >= sequence).map(({ member }) => hostOf(member)),
    })),
  }
}

export async function listData(
  parts: DataParts,
  group: string,
  app: string | undefined,
  signal: AbortSignal,
): Promise<Result<'GET /v1/data/:group'>> {
  const { peers } = parts
  const { answers, unreachable } = await peers.askGroup(group, ({ id }) =>
    peers.ask(id, LIST, { group, app: app ?? null }, signal),
  )
  const byRepository = new Map<string, Held[]>()
  for (const { member, answer } of answers)
    for (const { repository, ...held } of answer.held)
      byRepository.set(repository, [...(byRepository.get(repository) ?? []), { member, ...held }])
  const repositories: RepositoryView[] = []
  for (const [id, holders] of byRepository)
    for (const { member } of holders.toSorted((a, b) => b.sequence - a.sequence)) {
      const statement = await peers.catalogFrom(member.id, id, signal)
      if (statement?.body.group !== group) continue
      repositories.push(
        viewOf(
          parts,
          statement,
          holders.toSorted((a, b) => a.member.name.localeCompare(b.member.name)),
        ),
      )
      break
    }
  const activities = answers.flatMap(({ member, answer }) =>
    answer.activities
      .filter(each => app === undefined || each.app === app)
      .map(each => ({ ...hostOf(member), ...each })),
  )
  const kept = answers.flatMap(({ member, answer }) =>
    answer.kept.filter(each => app === undefined || each.app === app).map(each => ({ ...hostOf(member), ...each })),
  )
  return { group, repositories, activities, kept, unreachable }
}

export interface Verification {
  readonly signal: AbortSignal
  onChecked(host: ReturnType<typeof hostOf>): Promise<void>
}

export async function verifyData(
  { peers }: DataParts,
  group: string,
  app: string,
  { signal, onChecked }: Verification,
): Promise<Result<'POST /v1/data/:group/:app/verify'>> {
  const { answers, unreachable } = await peers.askGroup(group, async member => {
    for (;;) {
      signal.throwIfAborted()
      const verdicts = await peers.ask(member.id, VERIFY, { group, app }, signal)
      if (verdicts === null) continue
      await onChecked(hostOf(member))
      return verdicts
    }
  })
  return {
    copies: answers.flatMap(({ member, answer }) => answer.map(verdict => ({ ...hostOf(member), ...verdict }))),
    unreachable,
  }
}
