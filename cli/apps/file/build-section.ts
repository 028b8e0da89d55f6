// The `build` section of deploy.yaml, which is an alternative to `source`.
import * as z from 'zod'
import { settings } from '../../../protocol/index.ts'

const path = settings.text.min(1)

export const PLATFORM: RegExp = /^linux\/(?!x86_64|aarch64)\w+(\/v[\d.]+)?$/

const platform = z.string().regex(PLATFORM, 'expected a Linux platform, such as linux/amd64 or linux/arm/v7')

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
    args: z.record(settings.variableName, settings.text).default({}),
    target: path.optional(),
    platform: z.array(platform).max(8).default([]),
  },
  {
    error: ({ code }) =>
      code === 'invalid_type' ? 'expected a mapping of build settings, as in "build: { context: . }"' : undefined,
  },
)

export type Build = z.output<typeof buildSection>

export const isRemoteContext = (context: string): boolean => /^([a-z]+:\/\/|git@)/.test(context)

/** Checks that a deploy file has exactly one of `source` and `build`. */
export function checkOrigin(file: unknown, context: z.RefinementCtx): void {
  if (!settings.isRecord(file)) return
  const report = (key: string, message: string): void => context.addIssue({ code: 'custom', path: [key], message })
  if (file.build === undefined) {
    if (file.source === undefined)
      context.addIssue({ code: 'invalid_type', expected: 'string', input: undefined, path: ['source'] })
    return
  }
  if (file.source !== undefined)
    report('source', 'this setting cannot be used with build; set build.context to the directory instead')
  for (const key of ['exclude', 'include'])
    if (Array.isArray(file[key]) && file[key].length > 0)
      report(key, 'this setting cannot be used with build; list the files to leave out in .dockerignore')
}
