// Reads the CPU and memory usage of processes and of the whole machine.
import { readdirSync, readFileSync } from 'node:fs'
import { cpus } from 'node:os'

/** USER_HZ, which is 100 on every Linux that Node runs on. */
const TICKS_PER_SECOND = 100

/**
 * How long a new fleet needs to become idle. Unused connections close after 30 s, and garbage is first collected after
 * 60 s. Network coordinates take longest: in a fleet of up to ten members, each member gossips its first two coordinate
 * updates within two minutes.
 */
export const SETTLE_SECONDS = 125

/** Returns the total user and system CPU time of the processes, from fields 14 and 15 of /proc/PID/stat (proc(5)). */
export function cpuSeconds(...pids: readonly number[]): number {
  return sum(
    pids.map(pid => {
      const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ')
      return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND
    }),
  )
}

/** Like `cpuSeconds`, but with nanosecond precision, for measuring idle processes. Excludes exited threads. */
export function liveCpuSeconds(...pids: readonly number[]): number {
  const threads = pids.flatMap(pid => readdirSync(`/proc/${pid}/task`).map(id => `/proc/${pid}/task/${id}`))
  return sum(threads.map(thread => Number.parseInt(readFileSync(`${thread}/schedstat`, 'utf8'), 10))) / 1e9
}

/** Resident memory now (`VmRSS`), or at its peak (`VmHWM`). */
export function residentMb(pid: number, field: 'VmRSS' | 'VmHWM' = 'VmRSS'): number {
  const [, kib] = new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))!
  return (Number(kib) * 1024) / 1e6
}

/** Starts a stopwatch. The returned function gives the elapsed time and the CPU utilization during that time. */
export function stopwatch(): () => { seconds: number; busyPercent: number } {
  const idleMs = (): number => mean(cpus().map(({ times }) => times.idle))
  const [began, idleBefore] = [performance.now(), idleMs()]
  return () => {
    const elapsedMs = performance.now() - began
    return { seconds: elapsedMs / 1_000, busyPercent: 100 * (1 - (idleMs() - idleBefore) / elapsedMs) }
  }
}

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0)

export const mean = (values: readonly number[]): number => sum(values) / values.length
