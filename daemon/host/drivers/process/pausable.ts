import { readdirSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Pausable } from '../data/pause.ts'
import { sendSignal } from './process-table.ts'

/** A thread stops only when its system call returns, and one that waits for a stopped child never does. */
const STOP_WAIT_MS = 1_000

/** The states, from proc(5), of a process's threads. */
function statesOf(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`).map(
      id => /\) (\S)[^)]*$/.exec(readFileSync(`/proc/${pid}/task/${id}/stat`, 'utf8'))![1]!,
    )
  } catch {
    // Either the process has ended, or one of its threads.
    return sendSignal(pid, 0) ? ['R'] : []
  }
}

const isStopped = (pid: number): boolean => statesOf(pid).every(state => 'TtZX'.includes(state))

/** `find` lists the processes, parents first. */
export const pausableProcesses = (find: () => Promise<readonly number[]>): Pausable => ({
  commands: ['kill -STOP', 'kill -CONT'],
  async pauseAll(pause) {
    const seen = new Set<number>()
    // A process may fork until it has stopped.
    for (;;) {
      const found = (await find()).filter(pid => !seen.has(pid))
      if (found.length === 0) return
      for (const pid of found) seen.add(pid)
      // One that the app has stopped itself must stay so afterwards.
      const running = found.filter(pid => !isStopped(pid))
      await pause(running.map(String))
      const deadline = performance.now() + STOP_WAIT_MS
      while (!running.every(isStopped) && performance.now() < deadline) await sleep(1)
    }
  },
  async resumeAll() {
    for (const pid of (await find()).toReversed()) sendSignal(pid, 'SIGCONT')
  },
})
