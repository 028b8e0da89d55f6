/** The end-of-life date of each Node version that `engines` allows, from schedule.json of github.com/nodejs/Release. */
const LAST_DAYS: Readonly<Record<number, string>> = {
  20: '2026-04-30',
  22: '2027-04-30',
  24: '2028-04-30',
  25: '2026-06-01',
}

/**
 * Returns a Node version's end-of-life date. From Node 26 on, version N is released in April of the year 2000 + N and
 * is supported for three years.
 */
const lastDayOf = (major: number): string => LAST_DAYS[major] ?? `${2003 + major}-04-30`

/** Says so if this version of Node gets no more security fixes at `now`. */
export function endOfLifeNotice(version: string, now: Date): string | undefined {
  const major = Number.parseInt(version, 10)
  const lastDay = lastDayOf(major)
  if (now.toISOString().slice(0, 10) <= lastDay) return undefined
  return `the package includes Node ${version}, and Node ${major} has had no security fixes since its end of life on ${lastDay}`
}
