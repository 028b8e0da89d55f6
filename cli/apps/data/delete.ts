import { FleetError, type RepositoryView } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { printWarnings } from '../../output/warnings.ts'
import { signerOf } from '../../trust/signer.ts'
import { listed } from '../deploy/preflight.ts'
import { candidatesIn, chooseSnapshot, readData } from './choose.ts'
import { groupsOf } from './list.ts'
import { type DataFlags, giveOrder } from './operate.ts'

type Flags = DataFlags & { readonly all?: true }

/** The hosts to order: the owner, which tells its holders, or else each holder. */
function hostsOf({ owner, snapshots }: RepositoryView): Pick<RepositoryView['owner'], 'node' | 'name'>[] {
  const holders = snapshots.flatMap(({ hosts }) => hosts)
  return owner.reachable && holders.some(({ node }) => node === owner.node) ? [owner] : holders
}

export async function deleteSnapshots(
  context: Context,
  app: string,
  wanted: string | undefined,
  flags: Flags,
): Promise<void> {
  if ((wanted === undefined) === (flags.all === undefined))
    throw new FleetError('bad-input', 'name a snapshot, or give --all')
  const groups = await groupsOf(context, app, flags.group)
  if (groups.length > 1)
    throw new FleetError('bad-input', `${app} has run in groups ${groups.join(', ')}; choose one with --group`)
  const [group, signer] = [groups[0]!, await signerOf(context)]
  const { repositories: found, unreachable } = await readData(context, group, app)
  const demandFlag = (what: string): void => {
    if (flags.allowDataLoss !== true)
      throw new FleetError(
        'refused',
        `${what}, which may be the last copy of that data; to delete it, add --allow-data-loss`,
      )
  }
  if (wanted !== undefined) {
    const { source, repository } = chooseSnapshot(candidatesIn(found, undefined), wanted, app)
    const { owner, snapshots } = repository!
    if (!owner.reachable)
      throw new FleetError(
        'unavailable',
        `only ${owner.name} can delete a single snapshot that it took, and it is down; "--all --node ${owner.name}" deletes them all`,
      )
    if (snapshots.length === 1) demandFlag(`this is the only snapshot of ${app} on ${owner.name}`)
    const action = { type: 'delete-snapshot', repository: repository!.repository, snapshot: source.snapshot } as const
    return void (await giveOrder(context, signer, { ...owner, group, app }, action, flags))
  }
  const repositories = found.filter(({ owner }) => [undefined, owner.name, owner.node].includes(flags.node))
  const hosts = new Map(repositories.flatMap(hostsOf).map(host => [host.node, host]))
  if (hosts.size === 0)
    throw new FleetError('not-found', `there are no such snapshots; see "fleetctl data list ${app}"`)
  demandFlag(
    `this deletes every snapshot of ${app} that ${listed([...new Set(repositories.map(({ owner }) => owner.name))])} took`,
  )
  const action = {
    type: 'delete-repositories',
    repositories: repositories.map(({ repository }) => repository),
  } as const
  for (const host of hosts.values()) {
    const sign = flags.sign && (hosts.size === 1 ? flags.sign : `${flags.sign}.${host.name}`)
    await giveOrder(context, signer, { ...host, group, app }, action, { sign })
  }
  const down = unreachable.filter(name => !repositories.some(({ owner }) => owner.name === name))
  if (down.length > 0 && repositories.some(({ owner }) => !owner.reachable))
    printWarnings(context, [`${listed(down)} did not answer, and may still have copies`])
}
