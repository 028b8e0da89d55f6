import { get } from 'node:http'
import { text } from 'node:stream/consumers'
import type { Daemon } from '../../test/support/daemons.ts'
import { sum } from '../usage.ts'

/** A daemon's metric values, keyed by `name{labels}` as in the Prometheus text format. */
export type Samples = ReadonlyMap<string, number>

export async function scrape({ socket }: Daemon): Promise<Samples> {
  const page = await new Promise<string>((resolve, reject) => {
    get({ socketPath: socket, path: '/metrics' }, response => resolve(text(response))).on('error', reject)
  })
  const samples = [...page.matchAll(/^(\w+(?:\{.*\})?) (\S+)$/gm)]
  return new Map(samples.map(([, series, value]) => [series!, Number(value)]))
}

/** Returns the increase of each counter between two scrapes. */
export const growth = (before: Samples, after: Samples): Samples =>
  new Map([...after].map(([series, value]) => [series, value - (before.get(series) ?? 0)]))

/** Sums the series whose names start with `prefix`. */
export const total = (samples: Samples, prefix: string): number =>
  sum([...samples].flatMap(([series, value]) => (series.startsWith(prefix) ? [value] : [])))

/** Formats the labelled counters with a positive value as one line. */
export const describe = (samples: Samples): string =>
  [...samples]
    .filter(([series, value]) => series.includes('_total{') && value > 0)
    .map(
      ([series, value]) =>
        `${series
          .replace(/^fleet_|_total\{\w+=|["}]/g, ' ')
          .replace(/ +/g, ' ')
          .trim()} ${value}`,
    )
    .join(', ')
