import { hasVariable, listProcesses, processInfo } from '../../../../../daemon/host/drivers/process/process-table.ts'

/** Returns the pids of a pipe's stand-ins, and of the writers that fleetd 0.3 started for it. */
export async function readersOf(pipe: string): Promise<number[]> {
  const found: number[] = []
  for (const pid of listProcesses())
    if (processInfo(pid)?.group === pid && (await hasVariable(pid, 'FLEET_LOG_PIPE', pipe))) found.push(pid)
  return found
}
