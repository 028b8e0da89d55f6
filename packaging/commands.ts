import { createProgram, SECTIONS } from '../cli/program.ts'
import type { Group, Spec } from '../cli/spec.ts'

/** A fleetctl command with its full name. */
export interface Documented extends Spec {
  /** The full usage including the command group, such as `image build <path>`. */
  readonly whole: string
}

/** Lists all fleetctl commands, grouped by their --help headings, for the man page and the reference. */
export const commands = (): { readonly heading: string; readonly commands: readonly Documented[] }[] =>
  SECTIONS.map(({ heading, entries }) => ({ heading, commands: entries.flatMap(commandsIn) }))

const commandsIn = (entry: Spec | Group): Documented[] =>
  'commands' in entry
    ? entry.commands.map(spec => ({ ...spec, whole: `${entry.name} ${spec.usage}` }))
    : [{ ...entry, whole: entry.usage }]

/** The flags that every fleetctl command takes. */
export const globalFlags = (): { flags: string; help: string }[] =>
  createProgram('', [], async () => undefined).options.map(({ flags, description }) => ({ flags, help: description }))
