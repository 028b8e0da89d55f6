/** The size of a plot in its own units. The page stretches it to fit. */
export const PLOT = { width: 600, height: 100 } as const

const HOUR_MS = 3_600_000
/** Points that are further apart have a gap between them, in which nothing was measured. */
const MAX_STEP_MS = 150_000

export type Point = readonly [at: number, value: number]

/** The top of an axis: the first of `least`, twice that, four times that and so on that holds all values. */
export const ceilingOf = (lines: readonly (readonly Point[])[], least: number): number =>
  least * 2 ** Math.max(0, Math.ceil(Math.log2(Math.max(0, ...lines.flat().map(([, value]) => value)) / least)))

/** The SVG path of the points in the hour before `now`. A point with no neighbours becomes a dot. */
export function pathOf(points: readonly Point[], now: number, ceiling: number): string {
  return points
    .filter(([at]) => at >= now - HOUR_MS)
    .map(([at, value], index, all) => {
      const x = (PLOT.width * (1 - (now - at) / HOUR_MS)).toFixed(1)
      const y = (PLOT.height * (1 - value / ceiling)).toFixed(1)
      return index > 0 && at - all[index - 1]![0] <= MAX_STEP_MS ? `L${x} ${y}` : `M${x} ${y}h0`
    })
    .join('')
}
