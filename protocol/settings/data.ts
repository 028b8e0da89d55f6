import * as z from 'zod'
import { LIMITS } from '../limits.ts'
import { secretName } from '../statements/secret.ts'
import { duration, longDuration } from './durations.ts'
import { commandLine } from './text.ts'

const HOUR_MS = 3_600_000
export const DEFAULT_COPIES = 2
/** Leaves room in a catalog for the snapshots that no schedule took. */
const MAX_KEPT = LIMITS.snapshots - 100

const kept = z.number().int().min(0).max(MAX_KEPT)

const keepSchema = z
  .strictObject({
    last: kept.min(1).default(4),
    hourly: kept.default(0),
    daily: kept.default(0),
    weekly: kept.default(0),
    monthly: kept.default(0),
    yearly: kept.default(0),
  })
  .refine(
    keep => Object.values(keep).reduce((sum, each) => sum + each) <= MAX_KEPT,
    `expected at most ${MAX_KEPT} snapshots in all`,
  )
export type Keep = z.infer<typeof keepSchema>

export const snapshotsSchema = z.strictObject({
  every: longDuration(1_000).default(HOUR_MS),
  keep: keepSchema.prefault({ hourly: 24, daily: 7, weekly: 4 }),
  /** How long the app may be paused. */
  maxPause: duration.default(10_000),
})

/** restic's variables for credentials. Others could make it run a command or read a file of the host. */
const CREDENTIAL =
  /^(RESTIC_(PASSWORD|REST_(USERNAME|PASSWORD))|AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN|DEFAULT_REGION)|B2_ACCOUNT_(ID|KEY)|AZURE_(ACCOUNT_(NAME|KEY|SAS)|ENDPOINT_SUFFIX)|GOOGLE_(PROJECT_ID|APPLICATION_CREDENTIALS)|OS_[A-Z_]+|ST_(AUTH|USER|KEY))$/

const USUAL_CREDENTIALS: Readonly<Record<string, readonly string[]>> = {
  s3: ['AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY'],
  b2: ['B2_ACCOUNT_ID', 'B2_ACCOUNT_KEY'],
  azure: ['AZURE_ACCOUNT_NAME', 'AZURE_ACCOUNT_KEY'],
  gs: ['GOOGLE_PROJECT_ID', 'GOOGLE_APPLICATION_CREDENTIALS'],
}

const OVER_NETWORK = /^((s3|b2|azure|gs|swift):|rest:https?:\/\/)\S+$/
const THROUGH_HOST = /^(\/|(local:\/|sftp:|rclone:))[^\0\n]+$/

/** Whether restic reaches a repository through the host's own files, keys or programs. */
export const usesHost = (repository: string): boolean => !OVER_NETWORK.test(repository)

export const resticRepository = z
  .string()
  .trim()
  .max(512)
  // Other tools write a bucket of Amazon's like this.
  .overwrite(text => text.replace(/^s3:\/\/(?=[^/.:]+(\/|$))/, 's3:s3.amazonaws.com/'))
  .refine(
    text => OVER_NETWORK.test(text) || THROUGH_HOST.test(text),
    'expected a restic repository, such as s3:https://s3.example.com/BUCKET',
  )
  .refine(
    text => !/^(rest|s3):(https?:\/\/)?[^/@]*@/.test(text),
    'every member can read this address, so it cannot hold a password; name secrets for the credentials instead',
  )

/** Maps restic's variables for a repository to secrets of the same names. */
export const usualSecretsOf = (repository: string): Record<string, string> =>
  Object.fromEntries(
    [
      'RESTIC_PASSWORD',
      ...(Object.entries(USUAL_CREDENTIALS).find(([kind]) => repository.startsWith(`${kind}:`))?.[1] ?? []),
    ].map(name => [name, name]),
  )

const offsiteSchema = z.preprocess(
  given => (typeof given === 'string' ? { repository: given } : given),
  z.strictObject({
    repository: resticRepository,
    /** Maps restic's variables to secrets. Read it with `offsiteSecretsOf`. */
    secrets: z
      .record(z.string().regex(CREDENTIAL, "expected one of restic's variables for credentials"), secretName)
      .optional(),
  }),
)
export type Offsite = z.infer<typeof offsiteSchema>

export const offsiteSecretsOf = ({ repository, secrets }: Offsite): Record<string, string> =>
  secrets === undefined ? usualSecretsOf(repository) : { RESTIC_PASSWORD: 'RESTIC_PASSWORD', ...secrets }

/** A top-level key in a deploy file, and part of `run` in a release, so that a fleetd without snapshots refuses it. */
export const dataSchema = z
  .strictObject({
    snapshots: z.preprocess(given => (given === true || given === null ? {} : given), snapshotsSchema).prefault({}),
    /** How many other hosts hold the snapshots. By default DEFAULT_COPIES, or as many as the group has. */
    copies: z.number().int().min(0).max(LIMITS.snapshotCopies).optional(),
    offsite: offsiteSchema.optional(),
    /** A command whose output is stored in place of the files, and one that reads it back. */
    dump: commandLine.optional(),
    load: commandLine.optional(),
  })
  .refine(({ dump, load }) => dump === undefined || load !== undefined, {
    path: ['dump'],
    message: 'a dump cannot be restored without data.load; add the command that reads it from standard input',
  })
export type DataSettings = z.infer<typeof dataSchema>
