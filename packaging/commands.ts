import { createProgram, TREE } from '../cli/program.ts'
import type { Spec } from '../cli/spec.ts'

/** A fleetctl command with its full name. */
export interface Documented extends Spec {
  /** `image build <path>`. */
  readonly whole: string
}

/**
 * Every fleetctl command, under the headings of the man page and the reference. It comes from the same data as --help.
 */
export function commands(): { readonly heading: string; readonly commands: readonly Documented[] }[] {
  return [
    { heading: 'The fleet', commands: TREE.commands.map(spec => ({ ...spec, whole: spec.usage })) },
    ...TREE.groups.map(({ name, summary, commands }) => ({
      heading: `${name}: ${summary}`,
      commands: commands.map(spec => ({ ...spec, whole: `${name} ${spec.usage}` })),
    })),
  ]
}

/** The flags that every fleetctl command takes. */
export const globalFlags = (): { flags: string; help: string }[] =>
  createProgram('', [], async () => undefined).options.map(({ flags, description }) => ({ flags, help: description }))
