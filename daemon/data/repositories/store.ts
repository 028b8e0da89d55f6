import { mkdir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { CATALOG, type Catalog, FleetError, fields, open, type Statement } from '../../../protocol/index.ts'
import { erase } from '../../../rollout/index.ts'
import { readIfThere, syncDirectory, unlessMissing } from '../../base/state/index.ts'
import type { DataContext } from '../context.ts'
import { Repository, repositoryIdOf, signerOf } from './repository.ts'

/** The repositories on this host's disk. */
export class RepositoryStore {
  readonly path: string
  private readonly repositories = new Map<string, Repository>()

  constructor(private readonly context: DataContext) {
    this.path = join(context.node.dataDir.path, 'snapshots')
  }

  async load(): Promise<void> {
    for (const id of (await unlessMissing(readdir(this.path))) ?? []) {
      if (!fields.repositoryId.safeParse(id).success) continue
      const repository = new Repository(id, join(this.path, id))
      try {
        await erase(join(repository.path, 'tmp')).catch(() => undefined)
        const bytes = await readIfThere(join(repository.path, 'catalog'))
        repository.statement = bytes && this.open(bytes)
      } catch (error) {
        // It is left as it is, since restic can still open it, and another host can supply the catalog.
        this.context.node.log.warn({ err: error }, `cannot read the catalog of the snapshots in ${repository.path}`)
      }
      this.repositories.set(id, repository)
    }
  }

  /** Throws `corrupt` unless the bytes are a catalog that its repository's owner has signed. */
  open(bytes: Uint8Array): Statement<Catalog> {
    const statement = open(CATALOG, this.context.node.trust.demand().fleet, bytes)
    const { repository, keyDigest } = statement.body
    if (repository === repositoryIdOf(signerOf(statement), keyDigest)) return statement
    throw new FleetError('corrupt', `the catalog of repository ${repository} is not signed by its owner`)
  }

  /** Those that have a catalog. */
  all(): Repository[] {
    return [...this.repositories.values()].filter(({ statement }) => statement !== undefined)
  }

  get(id: string): Repository | undefined {
    const found = this.repositories.get(id)
    return found?.statement && found
  }

  isOwn({ statement }: Repository): boolean {
    return statement !== undefined && signerOf(statement) === this.context.network.self
  }

  /** The repository that this host adds an app's snapshots to. */
  activeOf(app: string): Repository | undefined {
    const { group } = this.context.node.labels()
    // The app's settings say where snapshots go, so they must not govern those of an app with other deployers.
    const isGoverned = (apps: readonly string[]): boolean =>
      apps.length === 1 || (this.context.coDeployed(app, undefined, apps) ?? apps).length === apps.length
    const isActive = ({ catalog }: Repository): boolean =>
      catalog.app === app && catalog.group === group && catalog.state === 'active' && isGoverned(catalog.apps)
    const active = this.all().filter(repository => isActive(repository) && this.isOwn(repository))
    return active.sort((a, b) => a.catalog.since - b.catalog.since).at(-1)
  }

  /** Returns a repository, which has no catalog if it is new. */
  async ensure(id: string): Promise<Repository> {
    const repository = this.repositories.get(id) ?? new Repository(id, join(this.path, id))
    this.repositories.set(id, repository)
    if ((await mkdir(repository.path, { recursive: true, mode: 0o700 })) !== undefined) await syncDirectory(this.path)
    return repository
  }

  /** Also removes one that has no catalog yet. */
  async remove(id: string): Promise<void> {
    const repository = this.repositories.get(id)
    await repository?.inTurn(async () => {
      repository.statement = undefined
      await rm(join(repository.path, 'catalog'), { force: true })
      await erase(repository.path)
      this.repositories.delete(id)
    })
  }
}
