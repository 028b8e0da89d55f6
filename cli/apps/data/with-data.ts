// `rollback --with-data`: finds the snapshots that were taken before the releases that are being undone.
import {
  type AppView,
  type Digest,
  FleetError,
  type Plan,
  type RepositoryView,
  type SnapshotView,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { type Signer, signsAlone } from '../../trust/signer.ts'
import { warn } from '../deploy/preflight.ts'
import { announce } from '../deploy/report.ts'
import { readApps } from '../group.ts'
import { candidatesIn, keyOf, readData, shortId } from './choose.ts'
import { describeCandidate } from './operate.ts'
import { carryOut, signOrder } from './order.ts'

type Restores = NonNullable<Plan['restores']>

/** An app, and the release that it goes back to. */
export interface Return {
  readonly app: string
  readonly image: Digest
}

interface Found {
  readonly repository: RepositoryView
  readonly snapshot: SnapshotView
}

/**
 * Whether the app's last rollout was of a new release that is gone already, but may have changed the data, or was an
 * attempt to undo that. A move, a restart or a rollback to another release that failed is neither.
 */
export function needsOnlyData({ rollout, target }: AppView): boolean {
  if (rollout === null || target === null) return false
  return rollout.isRollback ? rollout.image.digest === target.digest : rollout.image.digest !== target.digest
}

/** For each repository, the earliest of the snapshots from when these apps last left those releases. */
export function snapshotsBefore(repositories: readonly RepositoryView[], returns: readonly Return[]): Found[] {
  const all = repositories.flatMap(repository => repository.snapshots.map(snapshot => ({ repository, snapshot })))
  const found = returns.flatMap(({ app, image }) => {
    const leaving = all.filter(({ snapshot: { before } }) => before?.app === app && before.from === image)
    const last = Math.max(...leaving.map(({ snapshot }) => snapshot.before!.generation))
    return leaving.filter(({ snapshot }) => snapshot.before!.generation === last)
  })
  const earliestFirst = found.sort((a, b) => a.snapshot.at - b.snapshot.at)
  return earliestFirst.filter(
    ({ repository }, at) => earliestFirst.findIndex(each => each.repository === repository) === at,
  )
}

/** Returns the restores for each app's plan. Their hosts have unpacked the snapshots, so these fit and are intact. */
export async function restoresFor(
  context: Context,
  signer: Signer,
  group: string,
  returns: readonly Return[],
): Promise<Map<string, Restores>> {
  const [{ repositories }, { apps }] = [await readData(context, group, undefined), await readApps(context, { group })]
  const found = snapshotsBefore(repositories, returns)
  if (found.length === 0)
    throw new FleetError(
      'not-found',
      `no snapshot was taken before the release that this would undo; roll back without --with-data, and see "fleetctl data list" for one to restore`,
    )
  const restores = new Map<string, Restores>()
  for (const { repository, snapshot } of found) {
    const { owner } = repository
    // The data is put in place while the first of its apps switches.
    const own = returns.find(({ app }) => repository.apps.includes(app))?.app
    const app = own ?? repository.app
    const running =
      apps.find(each => each.app === app)?.hosts.filter(({ digest, reachable }) => digest !== null && reachable) ?? []
    const host =
      running.find(({ node }) => node === owner.node) ??
      (running.length === 1 && found.filter(each => each.repository.app === repository.app).length === 1
        ? running[0]
        : undefined)
    if (host === undefined)
      throw new FleetError(
        'unavailable',
        `${owner.name} took a snapshot of ${app} before that release, and is down or no longer runs it; roll back without --with-data, and use "fleetctl data restore"`,
      )
    const candidate = candidatesIn([{ ...repository, snapshots: [snapshot] }], undefined)[0]!
    announce(context, `${app} on ${host.name} goes back to ${describeCandidate(candidate)}`)
    const order = signOrder(signer, { ...host, group, app }, { type: 'prepare', source: candidate.source })
    if (signsAlone(signer)) await carryOut(context, signer, order, { key: keyOf(signer, repository) })
    const planned = own ?? snapshot.before!.app
    restores.set(planned, [
      ...(restores.get(planned) ?? []),
      { app, node: host.node, repository: repository.repository, snapshot: snapshot.id },
    ])
  }
  return restores
}

/** Runs a rollback with data. If it fails, names the apps that keep their restored data, and how to get the newer back. */
export async function reportingRestores(
  context: Context,
  group: string,
  rollback: () => Promise<number>,
): Promise<number> {
  const read = async (): Promise<readonly RepositoryView[]> => (await readData(context, group, undefined)).repositories
  const known = new Set((await read()).flatMap(({ snapshots }) => snapshots.map(({ id }) => id)))
  const code = await rollback()
  for (const { app, owner, snapshots } of code === 0 ? [] : await read().catch(() => [])) {
    // A second restore has put back what the first replaced.
    const [saved, second] = snapshots.filter(({ id, reason }) => reason === 'restore' && !known.has(id))
    if (saved !== undefined && second === undefined)
      warn(
        context,
        `${app} on ${owner.name} keeps the restored data; to undo that, run "fleetctl data restore ${app} ${shortId(saved.id)}"`,
      )
  }
  return code
}
