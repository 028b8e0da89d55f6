import * as z from 'zod'
import { check, issueText } from '../codec/schema.ts'
import { FleetError } from '../errors.ts'
import type { Digest } from '../identity/ids.ts'
import { LIMITS } from '../limits.ts'
import { derivedFields } from '../settings/derived.ts'
import { type RunSettings, runSchema, secretFields } from '../settings/index.ts'
import { digest, label, recordOf } from '../statements/fields.ts'
import type { Plan } from '../statements/rollout.ts'
import { secretName } from '../statements/secret.ts'

/** The part of a manifest that makes an image a release: where it runs, and how. */
export const releaseSchema = z.strictObject({
  layer: label,
  /**
   * The raw `run` section. Only hosts that run the release parse it (with `runSettingsOf`), so other hosts can store
   * and forward a release even if they do not recognize its settings.
   */
  run: recordOf(z.string().max(64), z.unknown(), 64),
  /** The version of each secret, by its stored name. Read it with `secretsOf`, which adds `run.moreSecrets`. */
  secrets: recordOf(secretName, digest, LIMITS.listedSecrets),
  /** Tags that a host must have to run the release, as regular expressions. Also applies to hosts that join later. */
  select: recordOf(z.string().max(LIMITS.tagKey), z.string().max(LIMITS.tagPattern), LIMITS.tagPatterns),
  /** Set only on the empty release that `undeploy` rolls out. It says whether FLEET_DATA is kept or deleted. */
  undeploy: z.enum(['keep-data', 'purge']).optional(),
})
export type Release = z.infer<typeof releaseSchema>

/** Returns the versions of all of a release's secrets. No host runs a release whose `run.moreSecrets` is malformed. */
export const secretsOf = ({ run, secrets }: Pick<Release, 'run' | 'secrets'>): Record<string, Digest> => ({
  ...secretFields.moreSecrets.safeParse(run.moreSecrets).data,
  ...secrets,
})

/** The version names reserved for the empty releases that `undeploy` rolls out. */
export const UNDEPLOY_VERSIONS = { 'keep-data': 'undeployed', purge: 'purged' } as const

/** Whether a `name:version` label identifies one of the empty releases that `undeploy` rolls out. */
export const isUndeployment = (version: string | null): boolean =>
  Object.values(UNDEPLOY_VERSIONS).some(each => version?.endsWith(`:${each}`))

/** For a release that `fleetctl stop` has made, returns the one that it stands for. It parses no other setting. */
export const stoppedIn = (image: { readonly release?: Release | undefined } | undefined): RunSettings['stopped'] =>
  derivedFields.stopped.safeParse(image?.release?.run.stopped).data

/** For a release that a publisher has made out of a deployer's, returns the keys of that deployer. */
export const deployersIn = (release: Release | undefined): RunSettings['deployers'] =>
  derivedFields.deployers.safeParse(release?.run.deployers).data

/** No version has a space, so no other image's label can end like this. */
const STOP_SUFFIX = ' (stopped)'

/** Whether a plan's version label is that of a release that `fleetctl stop` has made. */
export const isStop = (version: string | null): boolean => version?.endsWith(STOP_SUFFIX) === true

/** Whether a plan stops an app, starts it or gives it new secrets. Its image has the program of the one before. */
export const keepsProgram = ({ purpose, image, previous }: Pick<Plan, 'purpose' | 'image' | 'previous'>): boolean =>
  purpose === 'restart' && image !== previous

/**
 * Returns an image's version label for a plan. The ledger recognizes a stop or an undeploy by this label, so a suffix is
 * added if an ordinary image happens to have one of the UNDEPLOY_VERSIONS.
 */
export function planVersionOf(image: {
  readonly name: string
  readonly version: string
  readonly release?: Release | undefined
}): string {
  const stopped = stoppedIn(image)
  if (stopped !== undefined) return `${image.name}:${stopped.version}${STOP_SUFFIX}`
  const label = `${image.name}:${image.version}`
  return isUndeployment(label) && image.release?.undeploy === undefined ? `${label} (image)` : label
}

/** Parses a release's run settings. Throws `refused` if this version of fleetd does not support all of them. */
export function runSettingsOf({ run }: Release): RunSettings {
  const parsed = check(runSchema, run)
  if (parsed.success) return parsed.data
  throw new FleetError(
    'refused',
    `this version of fleetd cannot apply the release's run settings (${issueText(parsed.issue)}); upgrade fleetd on this host`,
  )
}
