import { FleetError } from '../../../protocol/index.ts'
import { type LoadedConfig, loadConfig } from '../load.ts'
import { readPath } from './files.ts'
import { parseFlags } from './flags.ts'
import { agentHelp } from './help.ts'
import type { Report } from './keys.ts'
import { lastOf, rpcAuthOf, translate } from './translate.ts'

export interface AgentConfig extends LoadedConfig {
  /** One line for each setting that is ignored, or that works differently than in Serf. */
  readonly notices: readonly string[]
  /** For each signal, whether the daemon leaves the fleet before it stops. */
  readonly leavesOn: { readonly SIGINT: boolean; readonly SIGTERM: boolean }
  /** Whether handlers also run for the user events from before the first join. */
  readonly replays: boolean
}

const MAX_PROBLEMS_SHOWN = 50

/**
 * Like `loadConfig`, for the arguments after `fleetd agent`. Serf's flags override Serf's config files, and fleetd's
 * own settings override both. Throws `bad-input` with one line for each problem. Returns undefined after printing help.
 */
export async function loadAgentConfig(
  argv: readonly string[],
  env: NodeJS.ProcessEnv,
  version: string,
): Promise<AgentConfig | undefined> {
  const report: Report = { problems: [], notices: [] }
  const flags = parseFlags(argv, report)
  if (flags.help) {
    process.stdout.write(agentHelp())
    return undefined
  }
  const settings = [...flags.paths.flatMap(path => readPath(path, report)), ...flags.settings]
  const values = await translate(settings, report)
  const rpcAuth = rpcAuthOf(settings, report)
  if (report.problems.length > 0) throw new FleetError('bad-input', summary(report.problems))
  const source = { values, named: false, where: () => "Serf's configuration" }
  const loaded = await loadConfig(flags.rest, env, version, { source, rpcAuth })
  const leavesOn = {
    SIGINT: lastOf(settings, 'skip_leave_on_interrupt') === undefined,
    SIGTERM: lastOf(settings, 'leave_on_terminate') !== undefined,
  }
  const replays = lastOf(settings, 'replay_on_join') !== undefined
  return loaded && { ...loaded, notices: report.notices, leavesOn, replays }
}

function summary(problems: readonly string[]): string {
  if (problems.length === 1) return problems[0]!
  const shown = problems.slice(0, MAX_PROBLEMS_SHOWN)
  if (shown.length < problems.length) shown.push(`and ${problems.length - shown.length} more`)
  return [`Serf's configuration has ${problems.length} problems:`, ...shown].join('\n  ')
}
