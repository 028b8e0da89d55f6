import { execFile } from 'node:child_process'
import { FleetError } from '../../../protocol/index.ts'
import { environmentWith } from '../../base/environment.ts'
import type { ProgramState } from './program-state.ts'

/** The timeout for reading a unit's state or journal. */
const QUERY_TIMEOUT_MS = 5_000
const MAX_OUTPUT_BYTES = 64 * 1024

/** Controls one systemd unit through systemctl and journalctl. */
export interface Unit {
  /**
   * Starts the unit, and resolves when systemd has finished (for Type=notify, when the unit is ready). Throws
   * `unavailable` with systemctl's error.
   */
  start(): Promise<void>
  restart(): Promise<void>
  stop(): Promise<void>
  /** The unit's state. `invocation` changes with each start. */
  poll(): Promise<UnitState>
  /** The last lines of the unit's journal, from the wall-clock time `sinceMs` on. Empty if it cannot be read. */
  journal(lines: number, sinceMs?: number): Promise<string>
}

export interface UnitState extends ProgramState {
  readonly invocation: string
}

/**
 * `timeout` limits each start, stop or restart, in milliseconds. The unit's own timeouts, such as TimeoutStartSec,
 * should be shorter.
 */
export function createUnit(name: string, scope: 'system' | 'user', timeout: number): Unit {
  const job = async (verb: 'start' | 'restart' | 'stop'): Promise<void> => {
    await run('systemctl', [`--${scope}`, verb, name], timeout)
  }
  /**
   * Restarts the unit. Clears its failed state first, or StartLimitBurst= could block the restart, even in a rollback.
   */
  const restart = async (): Promise<void> => {
    await run('systemctl', [`--${scope}`, 'reset-failed', name], timeout).catch(() => undefined)
    await job('restart')
  }
  return {
    start: () => job('start'),
    restart,
    stop: () => job('stop'),
    poll: async () =>
      unitState(
        name,
        await run('systemctl', [`--${scope}`, 'show', '--property', PROPERTIES.join(','), name], QUERY_TIMEOUT_MS),
      ),
    journal: (lines, sinceMs) =>
      run(
        'journalctl',
        [
          `--${scope}`,
          '--unit',
          name,
          '--lines',
          `${lines}`,
          '--output',
          'cat',
          '--no-pager',
          ...(sinceMs === undefined ? [] : ['--since', `@${(sinceMs / 1000).toFixed(3)}`]),
        ],
        QUERY_TIMEOUT_MS,
      ).catch(() => ''),
  }
}

/**
 * Whether the system is shutting down. Also true if systemd does not answer, because a shutdown may already have
 * stopped D-Bus.
 */
export const isSystemStopping = (): Promise<boolean> =>
  run('systemctl', ['--system', 'show', '--property', 'SystemState'], QUERY_TIMEOUT_MS).then(
    shown => shown.trim() === 'SystemState=stopping',
    () => true,
  )

const PROPERTIES = ['LoadState', 'ActiveState', 'SubState', 'Result', 'MainPID', 'InvocationID']

/** Parses the output of `systemctl show`. See ActiveState in org.freedesktop.systemd1(5). */
export function unitState(name: string, shown: string): UnitState {
  const of = Object.fromEntries(shown.split('\n').map(line => line.split(/=(.*)/s).slice(0, 2) as [string, string]))
  const pid = Number(of.MainPID) > 0 ? Number(of.MainPID) : undefined
  const invocation = of.InvocationID ?? ''
  const being = (state: ProgramState['state'], reason: string): UnitState => ({ state, reason, pid, invocation })
  const now = `unit ${name} is ${of.ActiveState ?? 'unknown'} (${of.SubState ?? '?'})`
  switch (of.ActiveState) {
    case 'active':
    case 'reloading':
      return being('running', now)
    case 'activating':
      // `auto-restart`: the program exited, and systemd is waiting for RestartSec=.
      return being(of.SubState === 'auto-restart' ? 'backoff' : 'starting', now)
    case 'deactivating':
      return being('stopping', now)
    case 'failed':
      return being('stopped', `unit ${name} failed (${of.Result ?? '?'})`)
    default:
      return being(
        'stopped',
        of.LoadState === 'loaded' ? now : `unit ${name} is ${of.LoadState ?? 'not known to systemd'}`,
      )
  }
}

function run(program: string, args: readonly string[], timeout: number): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(
      program,
      args,
      { timeout, env: environmentWith({}), maxBuffer: MAX_OUTPUT_BYTES },
      (error, stdout, stderr) => {
        if (error === null) return resolve(stdout)
        const why =
          error.killed === true
            ? `timed out after ${timeout / 1000} s`
            : stderr.trim().split('\n').at(-1) || error.message
        reject(new FleetError('unavailable', `${program} ${args.slice(1).join(' ')}: ${why}`, { cause: error }))
      },
    )
  })
}
