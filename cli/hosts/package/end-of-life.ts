/** Returns a Node version's end-of-life date. Version N is released in April of 2000 + N and supported for three years. */
const lastDayOf = (major: number): string => `${2003 + major}-04-30`

/** Says so if this version of Node gets no more security fixes at `now`. */
export function endOfLifeNotice(version: string, now: Date): string | undefined {
  const major = Number.parseInt(version, 10)
  const lastDay = lastDayOf(major)
  if (now.toISOString().slice(0, 10) <= lastDay) return undefined
  return `the package includes Node ${version}, and Node ${major} has had no security fixes since its end of life on ${lastDay}`
}
