import { FleetError, toFleetError } from '../../protocol/index.ts'
import { fromCommandLine } from './command-line.ts'
import { conflictsIn } from './conflicts.ts'
import { checkOnlyOf, filesOf, fromEnvironment } from './environment.ts'
import { fromFile } from './file.ts'
import { type Config, complete } from './schema.ts'
import { type ConfigSource, checked } from './source.ts'

export interface LoadedConfig {
  readonly config: Config
  /** `--check-config`: validate the configuration and exit. */
  readonly checkOnly: boolean
}

/**
 * Loads the configuration from `argv` (as in `process.argv.slice(2)`), the environment and any config files named
 * there. Each source is validated separately, so an invalid value is reported even if another source overrides it.
 * Throws `bad-input` naming the flag, the variable, or the file and line. Returns undefined after printing --help or
 * --version.
 */
export async function loadConfig(
  argv: readonly string[],
  env: NodeJS.ProcessEnv,
  version: string,
  /** The settings of a Serf agent, which every other source overrides. */
  serf?: { readonly source: ConfigSource; readonly rpcAuth: string | undefined },
): Promise<LoadedConfig | undefined> {
  const commandLine = fromCommandLine(argv, version)
  if (commandLine === undefined) return undefined
  const files = await fromFiles(commandLine.files.length > 0 ? commandLine.files : filesOf(env))
  const sources = checked([
    ...(serf === undefined ? [] : [serf.source]),
    ...files,
    fromEnvironment(env),
    commandLine.source,
  ])
  assertOneDataDir(sources)
  const config: Config = {
    ...complete(Object.assign({}, ...sources.map(source => source.values))),
    ...(serf?.rpcAuth !== undefined && { serfRpcAuth: serf.rpcAuth }),
  }
  const conflicts = conflictsIn(config)
  if (conflicts.length > 0) throw new FleetError('bad-input', conflicts.join('\n'))
  return { config, checkOnly: commandLine.checkOnly || checkOnlyOf(env) }
}

/** Reads the config files. If any cannot be parsed, throws one `bad-input` error with a line for each problem. */
async function fromFiles(paths: readonly string[]): Promise<ConfigSource[]> {
  const problems: unknown[] = []
  const failed = (error: unknown): ConfigSource[] => {
    const { message, detail } = toFleetError(error)
    problems.push(message, detail.more ?? [])
    return []
  }
  const sources: ConfigSource[] = []
  for (const path of paths) sources.push(...(await fromFile(path).then(source => [source], failed)))
  if (problems.length > 0) throw new FleetError('bad-input', problems.flat().join('\n'))
  return sources
}

/**
 * Rejects conflicting data directories. The packaged systemd unit sets FLEETD_DATA_DIR, which would silently override
 * the configuration file's `dataDir`, and start the host as a new node in an empty directory.
 */
function assertOneDataDir(sources: readonly ConfigSource[]): void {
  const directories = sources.flatMap(({ values }) => (typeof values.dataDir === 'string' ? [values.dataDir] : []))
  const [first, last] = [directories[0], directories.at(-1)]
  if (first === last) return
  throw new FleetError(
    'bad-input',
    `dataDir is ${first} in one configuration source but ${last} in another; the directory holds the node's identity, so set the same path everywhere (for systemd: systemctl edit fleetd, Environment=FLEETD_DATA_DIR=...)`,
  )
}
