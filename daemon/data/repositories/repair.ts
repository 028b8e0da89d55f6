// Makes a repository on this host whole, with files from other hosts.
import { stat } from 'node:fs/promises'
import { type Catalog, FleetError, type NodeId, type Statement } from '../../../protocol/index.ts'
import { unlessMissing } from '../../base/state/index.ts'
import type { DataContext } from '../context.ts'
import { pathIn, type RepositoryFile } from './files.ts'
import type { DataPeers } from './peers.ts'
import type { Repository } from './repository.ts'
import { type Download, download } from './transfer.ts'

async function fetchList(context: DataContext, how: Download, { files }: Catalog): Promise<RepositoryFile[]> {
  const present = await how.repository.list(files)
  if (present === undefined) await download(context, how, [{ kind: 'list', digest: files }])
  return present ?? (await how.repository.list(files))!
}

/** Fetches the files of a catalog, and then makes it this host's. Until then, the earlier one stays whole. */
export function takeCatalog(context: DataContext, how: Download, statement: Statement<Catalog>): Promise<void> {
  const { repository } = how
  return repository.inTurn(async () => {
    if (repository.hasFiles && repository.catalog.sequence > statement.body.sequence) return
    const files = await fetchList(context, how, statement.body)
    await repository.sweep(statement.body.files)
    const missing: RepositoryFile[] = []
    for (const file of files)
      if ((await unlessMissing(stat(pathIn(repository.root, file)))) === undefined) missing.push(file)
    await download(context, how, missing)
    await repository.accept(statement, 'copy')
    repository.lost = []
    await repository.sweep()
  })
}

export interface Repair {
  readonly files: number
  readonly damaged: number
  /** Why the damaged files were not replaced. Its code is `corrupt` if no host that is up has them. */
  readonly failure: FleetError | undefined
}

/** Checks this host's files of a repository, and replaces those that are damaged. */
export function repair(
  context: DataContext,
  peers: DataPeers,
  repository: Repository,
  { signal, isFull }: { readonly signal: AbortSignal; readonly isFull?: boolean },
): Promise<Repair> {
  const sources = async (): Promise<Download> => {
    const { holders } = await peers.locate(repository.catalog, signal)
    const from: NodeId[] = holders.map(({ node }) => node).filter(node => node !== context.network.self)
    return { repository, from, signal }
  }
  return repository.inTurn(async () => {
    let [files, damaged] = [0, 0]
    if (repository.statement === undefined) return { files, damaged, failure: undefined }
    const { app } = repository.catalog
    try {
      let list = await repository.list()
      damaged = Number(list === undefined)
      list ??= await fetchList(context, await sources(), repository.catalog)
      files = list.length
      const known = new Set(repository.lost.map(({ digest }) => digest))
      const lost = await repository.check(signal, isFull)
      damaged += lost.length
      if (lost.some(({ digest }) => !known.has(digest)))
        context.node.log.warn(
          { repository: repository.id },
          `${lost.length} files of the snapshots of ${app} are damaged or missing`,
        )
      if (lost.length > 0) await download(context, await sources(), lost)
      repository.lost = []
      if (damaged > 0)
        context.node.audit.note({
          kind: 'data',
          subject: app,
          text: `replaced ${damaged} damaged file${damaged === 1 ? '' : 's'} of the snapshots of ${app}`,
        })
      return { files, damaged, failure: undefined }
    } catch (error) {
      if (error instanceof FleetError) return { files, damaged, failure: error }
      throw error
    }
  })
}
