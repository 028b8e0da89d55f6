// The `build` section of deploy.yaml, which is an alternative to `source`.
import * as z from 'zod'
import { settings } from '../../../protocol/index.ts'

const path = settings.text.min(1)

export const PLATFORM: RegExp = /^linux\/(?!x86_64|aarch64)\w+(\/v[\d.]+)?$/

const platform = z.string().regex(PLATFORM, 'expected a Linux platform, such as linux/amd64 or linux/arm/v7')

const id = z.string().regex(/^[^\s,=\0]+$/, 'expected a name without spaces, "," or "="')

/** Engines split the flag for a secret at commas. */
const secret = z
  .strictObject({ file: path.regex(/^[^,]*$/, 'expected a path without a comma').optional(), env: id.optional() })
  .refine(({ file, env }) => (file === undefined) !== (env === undefined), 'expected either file or env')

/**
 * The schema of `build`. There is no `build: DIR` shorthand, because an environment's `build` section would replace
 * that string instead of merging with it.
 */
export const buildSection = z.strictObject(
  {
    /** The build context: a directory relative to the deploy file, or the URL of a Git repository. */
    context: path.default('.'),
    /** The Dockerfile's path, relative to the build context, as in Compose. */
    dockerfile: path.optional(),
    /** The Dockerfile's text, in place of a file. */
    dockerfileInline: path.optional(),
    args: z.record(settings.variableName, settings.text).default({}),
    target: path.optional(),
    platform: z.array(platform).max(8).default([]),
    labels: z.record(settings.variableName, settings.text).optional(),
    /** More contexts by name: directories relative to the deploy file, or URLs. */
    contexts: z.record(id, path).optional(),
    secrets: z.record(id, secret).optional(),
    /** Agent sockets or keys by their ids. An empty path stands for the agent in SSH_AUTH_SOCK. */
    ssh: z.record(id, settings.text).optional(),
    network: path.optional(),
    extraHosts: z.array(path).max(64).optional(),
    shmSize: settings.sizeOf(1, 'expected a size such as 256M').optional(),
    noCache: z.boolean().optional(),
    pull: z.boolean().optional(),
  },
  {
    error: ({ code }) =>
      code === 'invalid_type' ? 'expected a mapping of build settings, as in "build: { context: . }"' : undefined,
  },
)

export type Build = z.output<typeof buildSection>

export const isRemoteContext = (context: string): boolean => /^([a-z-]+:\/\/|git@)/.test(context)

/** Checks that a deploy file has exactly one of `source` and `build`. */
export function checkOrigin(file: unknown, context: z.RefinementCtx): void {
  if (!settings.isRecord(file)) return
  const report = (key: string, message: string): void => context.addIssue({ code: 'custom', path: [key], message })
  if (file.build === undefined) {
    if (file.source === undefined)
      context.addIssue({ code: 'invalid_type', expected: 'string', input: undefined, path: ['source'] })
    return
  }
  if (settings.isRecord(file.build) && file.build.dockerfile !== undefined && file.build.dockerfileInline !== undefined)
    context.addIssue({
      code: 'custom',
      path: ['build', 'dockerfile'],
      message: 'the Dockerfile is also given inline; remove one',
    })
  if (
    settings.isRecord(file.build) &&
    file.build.dockerfileInline !== undefined &&
    isRemoteContext(String(file.build.context))
  )
    context.addIssue({
      code: 'custom',
      path: ['build', 'dockerfileInline'],
      message: 'an inline Dockerfile needs a local context',
    })
  if (file.source !== undefined)
    report('source', 'this setting cannot be used with build; set build.context to the directory instead')
  for (const key of ['exclude', 'include'])
    if (Array.isArray(file[key]) && file[key].length > 0)
      report(key, 'this setting cannot be used with build; list the files to leave out in .dockerignore')
}
