// Decides which processes of a run get the stop signal, and when.
//
// A server's workers must not be signalled, because the server stops them gracefully. But a shell or `npm` does not
// forward signals. So the process tree is signalled from the top, in rounds. A shell's children are signalled together
// with the shell; other children only after their parent has exited.
import { constants } from 'node:os'
import { basename } from 'node:path'
import * as z from 'zod'
import { settings } from '../../../../protocol/index.ts'
import { type ProcessInfo, procFile } from './process-table.ts'

export const stopMethodSchema = z.object({ signal: settings.stopSignal, mode: z.enum(['main', 'all']) })
export type StopMethod = z.infer<typeof stopMethodSchema>

export const DEFAULT_STOP: StopMethod = { signal: 'SIGTERM', mode: 'main' }

const SHELL = /^-?(sh|ash|bash|dash|ksh|mksh|zsh)$/
/** The only stop signal that processes ignore by default, i.e. without a handler. */
const IGNORED_BY_DEFAULT = 'SIGWINCH'

export interface Member extends ProcessInfo {
  readonly isShell: boolean
  readonly ignoresSignal: boolean
}

export interface Round {
  readonly signalled: readonly Member[]
  /** The processes that must exit before the next set of processes is signalled. */
  readonly awaited: readonly Member[]
}

/**
 * Chooses the processes to signal next, or returns undefined if only SIGKILL can end the rest. `main` is the pid of the
 * process that fleetd started.
 */
export function nextRound(members: readonly Member[], main: number | undefined): Round | undefined {
  const pids = new Set(members.map(({ pid }) => pid))
  const isMainLeft = main !== undefined && pids.has(main)
  if (!isMainLeft && members.every(({ ignoresSignal }) => ignoresSignal)) return undefined
  const round = new Set(members.filter(({ pid, parent }) => (isMainLeft ? pid === main : !pids.has(parent))))
  for (const { pid, isShell } of round)
    for (const child of members) if (isShell && child.parent === pid) round.add(child)
  const signalled = [...round]
  // Do not wait for processes that ignore the signal, provided that at least one signalled process obeys it and is not
  // a shell.
  const isObeyed = signalled.some(({ isShell, ignoresSignal }) => !isShell && !ignoresSignal)
  return { signalled, awaited: signalled.filter(({ ignoresSignal }) => !isObeyed || !ignoresSignal) }
}

export async function inspectMember(info: ProcessInfo, signal: StopMethod['signal']): Promise<Member> {
  const [commandLine, status] = await Promise.all([procFile(info.pid, 'cmdline'), procFile(info.pid, 'status')])
  const isIn = (mask: 'SigIgn' | 'SigCgt'): boolean => {
    const bits = BigInt(`0x${new RegExp(`^${mask}:\\s*(\\w+)`, 'm').exec(status)?.[1] ?? 0}`)
    return ((bits >> BigInt(constants.signals[signal] - 1)) & 1n) === 1n
  }
  return {
    ...info,
    // Detect a shell by argv[0], because a process that runs a script is named after the script.
    isShell: SHELL.test(basename(commandLine.split('\0', 1)[0]!)),
    ignoresSignal: signal === IGNORED_BY_DEFAULT ? !isIn('SigCgt') : isIn('SigIgn'),
  }
}
