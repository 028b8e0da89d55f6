import { type DataProgress, FleetError } from '../../protocol/index.ts'
import type { DataContext } from './context.ts'
import { type DataSet, DataSets, workRoot } from './data-set.ts'
import { type Operation, Operations } from './operations.ts'
import { Owner } from './repositories/owner.ts'
import { DataPeers } from './repositories/peers.ts'
import { RepositoryStore } from './repositories/store.ts'
import { Restores } from './restore/restore.ts'
import { Sources } from './restore/sources.ts'
import { Snapshots } from './snapshots.ts'

/** What orders, rollouts and the upkeep work with. */
export interface DataParts {
  readonly context: DataContext
  readonly sets: DataSets
  readonly operations: Operations
  readonly store: RepositoryStore
  readonly peers: DataPeers
  readonly owner: Owner
  readonly snapshots: Snapshots
  readonly sources: Sources
  readonly restores: Restores
  /** Runs work on an app's data set when no other work is. Throws `not-found` if the app is not on this host. */
  onSet<T>(
    app: string,
    work: (set: DataSet, operation: Operation) => Promise<T>,
    onProgress?: (progress: DataProgress) => void,
  ): Promise<T>
}

export function createParts(context: DataContext, onPublished: () => void): DataParts {
  const store = new RepositoryStore(context)
  const peers = new DataPeers(context, store)
  const owner = new Owner(context, store, peers, onPublished)
  const [snapshots, sources] = [new Snapshots(context, owner), new Sources(context, store, peers)]
  const sets = new DataSets(context, app => store.activeOf(app) !== undefined)
  const operations = new Operations(workRoot(context), context.signal)
  const namesOf = ({ writers }: DataSet): string[] => writers.map(({ name }) => name)
  return {
    context,
    sets,
    operations,
    store,
    peers,
    owner,
    snapshots,
    sources,
    restores: new Restores(context, snapshots, sources, owner),
    async onSet(app, work, onProgress) {
      const names = namesOf(sets.demand(app))
      const begin = (operation: Operation): ReturnType<typeof work> => {
        // A deploy may have changed the set during the wait.
        const set = sets.demand(app)
        const moving = set.writers.map(({ control }) => control.heldFor()).find(hold => hold?.move)
        if (moving !== undefined) throw new FleetError('conflict', `${app} is stopped because ${moving.reason}`)
        if (namesOf(set).every(name => names.includes(name))) return work(set, operation)
        throw new FleetError('conflict', `the apps that share volumes with ${app} have changed; try again`)
      }
      return operations.run(names, begin, onProgress)
    },
  }
}
