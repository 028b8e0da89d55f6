// What a deploy says about the schedules in its file.
import { type Manifest, nextTime, parseWindow, type Schedule, timesBetween } from '../../../protocol/index.ts'
import { scheduleWarnings, windowWarnings } from '../../../protocol/time/warnings.ts'
import type { Facts } from '../deploy/facts.ts'

const TIMES_SHOWN = 3

export const timeWarnings = ({ file, now }: Pick<Facts, 'file' | 'now'>): string[] => [
  ...Object.entries(file.jobs ?? {}).flatMap(([name, job]) =>
    scheduleWarnings(job, now).map(text => `${file.placeOf('jobs', name)}: jobs.${name}.${text}`),
  ),
  ...(file.rollout.window ?? [])
    .flatMap(window => windowWarnings(parseWindow(window), now))
    .map(text => `${file.placeOf('rollout', 'window')}: ${text}`),
]

/** Shows the next times of each job that is new, or has a new schedule or time zone. */
export function nextTimeLines({ file, running, now }: Pick<Facts, 'file' | 'running' | 'now'>): string[] {
  const before = jobsOf(running)
  return Object.entries(file.jobs ?? {}).flatMap(([name, job]) => {
    const { schedule, timezone = 'UTC' } = (Object.hasOwn(before, name) && before[name]) || {}
    const isSame = schedule?.trim() === job.schedule && timezone === job.timezone
    if (isSame || nextTime(job, now) === undefined) return []
    const times = timesBetween(job, now, Number.POSITIVE_INFINITY).take(TIMES_SHOWN)
    return `job ${name} runs next at ${times
      .map(at => localTime(at, job.timezone))
      .toArray()
      .join(', ')} (${job.timezone})`
  })
}

/** Reads the jobs as they are stored, because a newer release may have settings that this fleetctl would refuse. */
const jobsOf = (manifest: Manifest | undefined): Readonly<Record<string, Partial<Schedule>>> =>
  (manifest?.release?.run.jobs as Record<string, Partial<Schedule>> | undefined) ?? {}

function localTime(at: number, timeZone: string): string {
  const weekday = new Date(at).toLocaleString('en', { timeZone, weekday: 'short' })
  // Swedish dates are written as in ISO 8601.
  return `${weekday} ${new Date(at).toLocaleString('sv', { timeZone }).replace(/:00$/, '')}`
}
