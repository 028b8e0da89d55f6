// What a process, or the whole machine, has used so far.
import { readdirSync, readFileSync } from 'node:fs'
import { cpus } from 'node:os'

/** USER_HZ, which is 100 on every Linux that Node runs on. */
const TICKS_PER_SECOND = 100

/**
 * A young fleet is not idle: unwanted connections close after 30 s, the first collection comes after 60 s, and up to
 * ten members have gossiped their second coordinate after two minutes.
 */
export const SETTLE_SECONDS = 125

/** User and system time of these processes together: fields 14 and 15 of /proc/PID/stat, see proc(5). */
export function cpuSeconds(...pids: readonly number[]): number {
  return sum(
    pids.map(pid => {
      const fields = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ')
      return (Number(fields[11]) + Number(fields[12])) / TICKS_PER_SECOND
    }),
  )
}

/** Like `cpuSeconds` to the nanosecond, but without the threads that have exited. For idle processes. */
export function liveCpuSeconds(...pids: readonly number[]): number {
  const threads = pids.flatMap(pid => readdirSync(`/proc/${pid}/task`).map(id => `/proc/${pid}/task/${id}`))
  return sum(threads.map(thread => Number.parseInt(readFileSync(`${thread}/schedstat`, 'utf8'), 10))) / 1e9
}

/** Resident memory now (`VmRSS`), or at its peak (`VmHWM`). */
export function residentMb(pid: number, field: 'VmRSS' | 'VmHWM' = 'VmRSS'): number {
  const [, kib] = new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))!
  return (Number(kib) * 1024) / 1e6
}

/** Starts a stopwatch. Reading it gives the time since, and the share of it in which the processors were busy. */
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
