import { storedAppName } from '../protocol/input/names.ts'
import type { Context } from './context.ts'

/** Runs a command. Resolves to its exit code, or to nothing for 0. */
export type CommandAction<A extends readonly never[] = readonly never[]> = (
  context: Context,
  ...args: A
  // biome-ignore lint/suspicious/noConfusingVoidType: an action that never sets an exit code returns Promise<void>
) => Promise<number | void>

/** Wraps an action to convert its first argument, an app name such as `acme/shop`, to the stored form of the name. */
export const forApp =
  (action: CommandAction): CommandAction =>
  (context, app, ...rest) =>
    action(context, (app && storedAppName(app)) as never, ...rest)

export interface Flag {
  readonly flags: string
  readonly help: string
  /** Parses the value, or throws `InvalidArgumentError`. For a repeated flag, `before` is the previous result. */
  readonly parse?: (text: string, before?: never) => unknown
  readonly required?: true
  /** The heading under which --help lists this flag. Defaults to "Options". */
  readonly heading?: string
}

export const flagsUnder = (heading: string, flags: readonly Flag[]): Flag[] => flags.map(flag => ({ ...flag, heading }))

/** The definition of a command. `load` imports a large action on demand, so that fleetctl starts fast. */
export interface Spec {
  /** Name and arguments: `members`, `join <address|token>`. */
  readonly usage: string
  readonly summary: string
  /** The allowed values of the command's only argument. */
  readonly choices?: readonly string[]
  readonly flags?: readonly Flag[]
  /** If set, the action receives --timeout as an option, and the command is not aborted when the timeout expires. */
  readonly ownTimeout?: true
  /** Shown by --help: a command line and what it does. */
  readonly example: string
  readonly load: () => Promise<CommandAction>
}

export interface Group {
  readonly name: string
  readonly summary: string
  readonly commands: readonly Spec[]
}

/** The commands and groups under one heading of `fleetctl --help`. */
export interface Section {
  readonly heading: string
  readonly entries: readonly (Spec | Group)[]
}

export const nameOf = (entry: Spec | Group): string => ('name' in entry ? entry.name : entry.usage.split(' ')[0]!)
