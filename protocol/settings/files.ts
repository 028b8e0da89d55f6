// The files that a container mounts: those of the project, text from the settings, and secrets.
import * as z from 'zod'
import type { Digest } from '../identity/ids.ts'
import { digest } from '../statements/fields.ts'
import { secretName } from '../statements/secret.ts'
import { containerFields, splitVolume } from './container.ts'
import { text } from './text.ts'

export const MAX_FILES = 256
/** The only top-level entry of the tar that holds a `source`. It is the mounted file or directory. */
export const SOURCE_ROOT = 'source'

const hasNoDots = (path: string): boolean => path.split('/').every(part => part !== '..' && part !== '.')

const target = text
  .max(1024)
  .regex(/^\/+[^/:][^:]*$/, 'expected an absolute path other than /, without a colon')
  .refine(path => hasNoDots(path) && !/\p{Cc}/u.test(path), 'expected a path without ".", ".." or control characters')

export const volumeName = z
  .string()
  .max(255)
  .regex(/^[A-Za-z0-9][\w.-]*$/, 'expected the name of a volume')

const volumePath = text
  .max(1024)
  .regex(/^[A-Za-z0-9][\w.-]*(\/[^/:]+)*$/, 'expected the name of a volume, or NAME/PATH')
  .refine(hasNoDots, 'expected a path without "." or ".."')

const id = z
  .number()
  .int()
  .min(0)
  .max(2 ** 31 - 1)
const patterns = z.array(z.string().min(1)).max(1024)

const entryFields = {
  source: text.min(1).max(1024).optional(),
  content: z.string().optional(),
  secret: secretName.optional(),
  target: target.optional(),
  volume: volumePath.optional(),
  readOnly: z.boolean().optional(),
  /** Text, because YAML reads 0440 as a decimal number. */
  mode: z
    .string('expected octal permissions, such as "0440"')
    .regex(/^(0o?)?[0-7]{3}$/, 'expected octal permissions, such as "0440"')
    .optional(),
  uid: id.optional(),
  gid: id.optional(),
}

const writtenEntry = z.strictObject({ ...entryFields, exclude: patterns.optional(), include: patterns.optional() })
/** `digest` names the blob of the release's image that holds the `source`. */
const releasedEntry = z.strictObject({ ...entryFields, digest: digest.optional() })

export type WrittenFile = z.infer<typeof writtenEntry>
export type MountedFile = z.infer<typeof releasedEntry>

function checkEntry(entry: WrittenFile, context: z.RefinementCtx): void {
  const report = (path: string[], message: string): void => context.addIssue({ code: 'custom', path, message })
  if ([entry.source, entry.content, entry.secret].filter(each => each !== undefined).length !== 1)
    report([], 'expected exactly one of source, content and secret')
  else if (entry.target === undefined && entry.secret === undefined)
    report([], 'expected a target, which is the absolute path in the container')
  for (const key of ['volume', 'exclude', 'include'] as const)
    if (entry[key] !== undefined && entry.source === undefined) report([key], 'this setting needs a source; remove it')
  if (entry.readOnly === false && entry.volume === undefined)
    report(['readOnly'], 'only a source with a volume is writable; add "volume: NAME"')
}

const SHORT_FORM = 'expected "./PATH:/TARGET", or a section with source, content or secret'

function longForm(entry: string | WrittenFile, context: z.RefinementCtx): WrittenFile {
  if (typeof entry !== 'string') return entry
  const { source, target, options } = splitVolume(entry)
  if (source && options.every(option => option === 'ro')) return { source, target }
  context.addIssue({ code: 'custom', message: SHORT_FORM })
  return z.NEVER
}

/** `run.files` in a deploy file. */
export const writtenFiles = z
  .array(
    z.union([text, writtenEntry], { error: SHORT_FORM }).transform(longForm).pipe(writtenEntry.superRefine(checkEntry)),
  )
  .max(MAX_FILES)
  .optional()

/** Settings that only the container of a release has. */
export const fileFields = {
  files: z.array(releasedEntry.superRefine(checkEntry)).max(MAX_FILES).optional(),
  /** The named volumes that belong to the app's stack. */
  sharedVolumes: z.array(volumeName).max(MAX_FILES).optional(),
}

export const targetOf = ({ target, secret }: Pick<MountedFile, 'target' | 'secret'>): string =>
  target ?? `/run/secrets/${secret}`

export const modeOf = ({ mode }: Pick<MountedFile, 'mode'>): number | undefined =>
  mode === undefined ? undefined : Number.parseInt(mode.slice(-3), 8)

/** Lists the volumes of run settings in their short form, with those of `files`. The settings may be unparsed. */
export function volumesOf(run: { readonly volumes?: unknown; readonly files?: unknown }): string[] {
  const files = fileFields.files.safeParse(run.files).data ?? writtenFiles.safeParse(run.files).data ?? []
  return [
    ...(containerFields.volumes.safeParse(run.volumes).data ?? []),
    ...files.flatMap(({ volume, target }) => (volume === undefined ? [] : `${volume}:${target}`)),
  ]
}

/** Lists the project's files and directories that a release mounts. The settings may be unparsed. */
export const sourcesOf = (
  run: { readonly files?: unknown } = {},
): { source: string; target: string; digest: Digest }[] =>
  (fileFields.files.safeParse(run.files).data ?? []).flatMap(({ source, target, digest }) =>
    source === undefined || target === undefined || digest === undefined ? [] : { source, target, digest },
  )

/** Lists the paths in the container at which the settings mount something. */
export const mountTargetsOf = (run: {
  readonly files?: readonly Pick<MountedFile, 'target' | 'secret'>[] | undefined
  readonly volumes: readonly string[]
  readonly writable: readonly string[]
  readonly tmpfs?: readonly string[] | undefined
}): string[] => [
  ...(run.files ?? []).map(targetOf),
  ...run.volumes.map(volume => splitVolume(volume).target),
  ...run.writable.map(path => `/${path}`),
  ...(run.tmpfs ?? []).map(mount => mount.split(':', 1)[0]!),
]
