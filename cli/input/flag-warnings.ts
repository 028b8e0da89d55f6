// Warns about command-line values that are rounded, overridden or ignored. Rejecting them would break scripts.
import { durationRounding } from '../../protocol/input/duration.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import type { Flag } from '../spec.ts'
import { duration, isRepeatable, pair } from './values.ts'

/** One use of a flag that takes a value. */
export interface FlagUse {
  readonly name: string
  readonly text: string
  readonly parse: Flag['parse']
}

/**
 * Returns warnings about rounded, repeated and non-UTF-8 flag values. A value may be a secret, so the warnings quote
 * only durations and the KEY of KEY=VALUE.
 */
export function flagWarnings(uses: readonly FlagUse[], argv: readonly string[]): string[] {
  const found = new Set<string>()
  const earlier = new Map<string, string>()
  for (const { name, text, parse } of uses) {
    const rounding = parse === duration ? durationRounding(text) : undefined
    if (rounding !== undefined) found.add(`${name} ${rounding}`)
    if (parse !== pair && isRepeatable(parse)) continue
    const subject = parse === pair ? `${name} ${text.split('=', 1)[0]}` : name
    if ((earlier.get(subject) ?? text) !== text)
      found.add(`${subject} is given more than once; only the last value is used`)
    earlier.set(subject, text)
  }
  // Detect invalid UTF-8 by U+FFFD, which Node has already substituted for the invalid bytes.
  for (const [at, word] of argv.entries())
    if (word.includes('\ufffd')) found.add(`argument ${at + 1} is not valid UTF-8; U+FFFD replaces its invalid bytes`)
  return [...found].map(plain)
}

/**
 * Returns the warning "--FLAG is ignored WHEN" for each of `names` that is set in `flags`. `when` is a phrase such as
 * "with --init".
 */
export function ignoredFlags<T extends object>(flags: T, names: readonly (keyof T & string)[], when: string): string[] {
  return names
    .filter(name => flags[name] !== undefined)
    .map(name => `--${name.replaceAll(/[A-Z]/g, letter => `-${letter.toLowerCase()}`)} is ignored ${when}`)
}

export const warnOfIgnored = <T extends object>(
  context: Context,
  flags: T,
  names: readonly (keyof T & string)[],
  when: string,
): void => printWarnings(context, ignoredFlags(flags, names, when))

/** Returns warnings for flags that have no effect in combination with other flags. Applies to every command. */
export function combinationWarnings(
  { options, selection }: Context,
  flags: { readonly dryRun?: true; readonly sign?: string },
): string[] {
  const isTls = [selection.endpoint, ...selection.fallbacks].some(({ address }) => address.startsWith('https://'))
  return [
    ...ignoredFlags(options, isTls ? [] : ['apiTokenFile', 'apiFingerprint'], 'without an https:// address'),
    ...ignoredFlags(flags, flags.dryRun === true ? ['sign'] : [], 'with --dry-run'),
  ]
}
