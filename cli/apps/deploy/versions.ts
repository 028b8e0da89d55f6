// Detects conflicting uses of a version name. A version must have the same files in every group, but each group may
// combine them with its own settings and secrets.
import {
  type AppView,
  type Digest,
  FleetError,
  hasSameFiles,
  type Manifest,
  toFleetError,
} from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { short } from '../../output/text.ts'
import { changesBetween } from './changes.ts'
import { listed } from './preflight.ts'
import { digestOf, labelOf, manifestOf } from './release.ts'

/** An existing image with the same name and version as the release being deployed. */
export interface Namesake {
  readonly digest: Digest
  /** Undefined if no reachable member has the image, or if the user's key may not read its manifest. */
  readonly manifest: Manifest | undefined
  readonly hasOtherFiles: boolean
  /** Whether the image was previously deployed for the same app in the same group. */
  readonly isOwn: boolean
}

/** A release that is about to be deployed to a group. */
interface Candidate {
  readonly group: string
  readonly manifest: Manifest
  readonly app?: AppView | undefined
}

/** Finds images with the candidate's name and version, in the daemon's store and in the group's rollout history. */
export async function namesakesOf(context: Context, { group, manifest, app }: Candidate): Promise<Namesake[]> {
  const [{ images }, { generations }] = await Promise.all([
    context.client.call('GET /v1/images'),
    context.client.call('GET /v1/rollouts/:group/history', { params: { group } }),
  ])
  const own = [
    ...generations.filter(({ layer }) => layer === manifest.release?.layer).map(({ image }) => image),
    ...(app === undefined ? [] : [...app.earlier, ...(app.target === null ? [] : [app.target])]),
  ]
  const stored = images.map(({ digest, name, version }) => ({ digest, version: `${name}:${version}` }))
  const named = [...own, ...stored].filter(({ version }) => version === labelOf(manifest))
  const describe = async (digest: Digest): Promise<Namesake> => {
    const found = digest === digestOf(manifest) ? manifest : await readableManifest(context, digest)
    // If the existing image's manifest is unavailable, compare sizes instead of content.
    const size = images.find(image => image.digest === digest)?.size
    const hasOtherFiles = found === undefined ? size !== manifest.size : !hasSameFiles(found, manifest)
    return { digest, manifest: found, hasOtherFiles, isOwn: own.some(image => image.digest === digest) }
  }
  return Promise.all([...new Set(named.map(({ digest }) => digest))].map(describe))
}

const readableManifest = (context: Context, digest: Digest): Promise<Manifest | undefined> =>
  manifestOf(context, digest).catch((error: unknown) => {
    if (toFleetError(error).code !== 'unauthorized') throw error
    return undefined
  })

/**
 * Returns an error if reusing the version name would make `rollback --to` ambiguous. A release that differs only in
 * its secret values may reuse the name.
 */
export function versionConflict(
  { manifest, group }: Candidate,
  namesakes: readonly Namesake[],
): FleetError | undefined {
  const same = namesakes.find(({ digest }) => digest === digestOf(manifest))
  if (same?.isOwn === true) return undefined
  // If this exact image already exists, deploying it creates no new conflict with other groups, so compare it only with
  // this group's releases.
  for (const other of namesakes.filter(({ isOwn }) => same === undefined || isOwn)) {
    const difference = differenceTo(manifest, other, group)
    if (difference !== undefined)
      return new FleetError(
        'conflict',
        `${labelOf(manifest)} already exists with different files or settings (image ${short(other.digest)}): ${difference}; use a different --version, or omit the flag to generate a unique version`,
      )
  }
  return undefined
}

function differenceTo(manifest: Manifest, other: Namesake, group: string): string | undefined {
  if (other.isOwn && other.manifest === undefined)
    return `group ${group} deployed that image earlier, but it cannot be compared with this one because no reachable host has it`
  if (other.hasOtherFiles) return 'the files differ, but a version must have the same files in every group'
  const changed = changesBetween(other.manifest, manifest)
    .filter(({ setting, from, to }) => !setting.startsWith('run.secrets.') || from === null || to === null)
    .map(({ setting }) => setting)
  return other.isOwn && changed.length > 0
    ? `in group ${group} it was deployed with a different ${listed(changed)}`
    : undefined
}
