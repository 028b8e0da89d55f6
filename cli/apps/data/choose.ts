// Finds the snapshots that a command can use, and picks one.
import {
  FleetError,
  fields,
  type NodeId,
  type RepositoryView,
  type Result,
  type SnapshotSource,
  settings,
  storedAppName,
  toFleetError,
  unseal,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { checked } from '../../input/checked.ts'
import { plain } from '../../output/text.ts'
import type { Signer } from '../../trust/signer.ts'
import { carryOut, type Place, signOrder } from './order.ts'

/** For this long after an app's first snapshot on a host, it may have been set up only to be restored. */
const NEW_FOR_MS = 7 * 24 * 3_600_000
const MIN_PREFIX = 4

export interface Candidate {
  readonly source: SnapshotSource
  readonly at: number
  readonly release: string | null
  readonly reason: string | null
  /** The name of the host that took it. */
  readonly host: string
  /** If it is of the data that the app has now, and not of a lost host's or fleet's, when those snapshots began. */
  readonly ownSince: number | null
  /** Whether it is of the app at all. It may be of another replica, or in an offsite repository of any app. */
  readonly isOfApp: boolean
  readonly repository?: RepositoryView
}

export const shortId = (id: string): string => id.slice(0, 8)

export const readData = (
  { client }: Context,
  group: string,
  app: string | undefined,
): Promise<Result<'GET /v1/data/:group'>> =>
  client.call('GET /v1/data/:group', { params: { group }, query: { app } }).catch((error: unknown) => {
    const { code, message } = toFleetError(error)
    if (code !== 'not-found' || message.startsWith('no host is in group')) throw error
    throw new FleetError('refused', `the daemon at ${client.address} is too old for snapshots; upgrade it`)
  })

export type Origin =
  | { readonly type: 'offsite'; readonly repository: string | null }
  | { readonly type: 'fleet'; readonly group: string; readonly app: string }

/** Reads the value of --from. */
export function originOf(from: string | undefined, { group, app }: Pick<Place, 'group' | 'app'>): Origin {
  if (from === undefined) return { type: 'fleet', group, app }
  if (from === 'offsite') return { type: 'offsite', repository: null }
  if (/^\/|:/.test(from)) return { type: 'offsite', repository: checked(settings.resticRepository, from) }
  const [name = '', ...rest] = from.split('/')
  const other = rest.length === 0 ? app : storedAppName(rest.join('/'))
  if (fields.label.safeParse(name).success && fields.label.safeParse(other).success)
    return { type: 'fleet', group: name, app: other }
  throw new FleetError(
    'bad-input',
    `--from: expected GROUP, GROUP/APP, "offsite" or a restic repository, not ${JSON.stringify(plain(from))}`,
  )
}

export const candidatesIn = (repositories: readonly RepositoryView[], node: NodeId | undefined): Candidate[] =>
  repositories.flatMap(repository => {
    const { group, app, owner, since, snapshots } = repository
    return snapshots.map(({ id, at, release, reason }) => ({
      source: { type: 'fleet', group, app, repository: repository.repository, snapshot: id } as const,
      at,
      release,
      reason,
      host: owner.name,
      ownSince: owner.node === node && at >= since ? since : null,
      isOfApp: true,
      repository,
    }))
  })

/** Oldest first. */
export async function candidatesFor(
  context: Context,
  signer: Signer,
  place: Place,
  origin: Origin,
): Promise<Candidate[]> {
  if (origin.type === 'fleet') {
    const { repositories } = await readData(context, origin.group, origin.app)
    const isSameApp = origin.app === place.app && origin.group === place.group
    return candidatesIn(repositories, isSameApp ? place.node : undefined)
      .map(each => ({
        ...each,
        isOfApp: !isSameApp || !place.replicas?.some(({ node }) => node === each.repository!.owner.node),
      }))
      .sort((a, b) => a.at - b.at)
  }
  const { repository } = origin
  const { offsite = [] } = await carryOut(
    context,
    signer,
    signOrder(signer, place, { type: 'list-offsite', repository }),
  )
  const ofApp = offsite.filter(({ app, apps }) => app === place.app || apps.includes(place.app))
  const ofGroup = ofApp.filter(({ group, ownSince }) => group === place.group && ownSince === null)
  // Another group's snapshots count only if this one had none before.
  const counted = ofGroup.length > 0 ? ofApp.filter(({ group }) => group === place.group) : ofApp
  return offsite.map(each => {
    const { id, at, release, reason, host, ownSince } = each
    return {
      source: { type: 'offsite', repository, snapshot: id },
      at,
      release,
      reason,
      host,
      ownSince: ownSince !== null && at >= ownSince ? ownSince : null,
      isOfApp:
        counted.includes(each) && !(each.group === place.group && place.replicas?.some(({ name }) => name === host)),
    }
  })
}

/**
 * Returns the snapshot whose id starts with `wanted`, or else the newest. One that a restore took is of data that was
 * not wanted, and those of an app that has just been set up again are of an empty one, unless it `hasArrived` with its
 * data.
 */
export function chooseSnapshot(
  candidates: readonly Candidate[],
  wanted: string | undefined,
  app: string,
  { hasArrived = false, now = Date.now() }: Pick<Place, 'hasArrived'> & { readonly now?: number } = {},
): Candidate {
  const see = `see "fleetctl data list ${app}"`
  if (wanted !== undefined && wanted !== 'latest') {
    const prefix = wanted.trim().toLowerCase()
    const found = candidates.filter(({ source }) => prefix.length >= MIN_PREFIX && source.snapshot.startsWith(prefix))
    if (new Set(found.map(({ source }) => source.snapshot)).size === 1) return found.at(-1)!
    throw found.length === 0
      ? new FleetError('not-found', `there is no snapshot ${JSON.stringify(plain(wanted))}; ${see}`)
      : new FleetError('bad-input', `several snapshots start with ${prefix}; ${see}`)
  }
  const ofApp = candidates.filter(({ isOfApp }) => isOfApp)
  const own = ofApp.filter(({ ownSince }) => ownSince !== null)
  const usable = ofApp.filter(({ reason }) => reason !== 'restore')
  const isNew =
    !hasArrived && now - (own[0]?.ownSince ?? now) < NEW_FOR_MS && !own.some(({ reason }) => reason === 'restore')
  const chosen = usable.findLast(({ ownSince }) => (ownSince === null) === isNew) ?? usable.at(-1)
  if (chosen !== undefined) return chosen
  throw new FleetError(
    'not-found',
    candidates.length === 0 ? `there is no snapshot of ${app}; ${see}` : `name the snapshot to use; ${see}`,
  )
}

/** An operator's key opens a repository even if too few hosts with a share are left. */
export function keyOf({ key }: Signer, repository: RepositoryView | undefined): Uint8Array | undefined {
  const sealed = repository?.sealedKeys.find(({ operator }) => operator === key.publicKey)?.sealed
  return sealed === undefined ? undefined : unseal(key, Buffer.from(sealed, 'base64'))
}
