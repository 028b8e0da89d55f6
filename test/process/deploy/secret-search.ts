import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { ROUTES } from '../../../protocol/api/routes.ts'
import type { Route } from '../../../protocol/index.ts'
import type { Daemon } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'

/** Text or bytes in which a secret might be, by where they came from. */
export type Places = Map<string, string | Buffer>

/** The value as it is, and inside base64 at each alignment. */
function formsOf(value: string): string[] {
  const inner = [0, 1, 2].map(skipped => Buffer.from(value.slice(skipped)).toString('base64').slice(0, -4))
  return [value, ...inner]
}

export const placesWith = (values: readonly string[], places: Places): string[] =>
  [...places].filter(([, content]) => values.flatMap(formsOf).some(form => content.includes(form))).map(([at]) => at)

/** Files and processes come and go while they are read. */
function readIfThere(path: string): Buffer {
  try {
    return statSync(path).isFile() ? readFileSync(path) : Buffer.alloc(0)
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return Buffer.alloc(0)
    throw error
  }
}

/** Every file in a daemon's data directory, as `NAME/PATH`. */
export const filesOf = ({ name, dir }: Daemon): Places =>
  new Map(
    readdirSync(dir, { recursive: true, encoding: 'utf8' }).map(path => [
      `${name}/${path}`,
      readIfThere(join(dir, path)),
    ]),
  )

/** The check of S3: the files that hold a value on hosts that no operator admitted. */
export const heldByStrangers = (values: readonly string[], strangers: readonly Daemon[]): string[] =>
  strangers.flatMap(daemon => placesWith(values, filesOf(daemon)))

export const processList = (): Places =>
  new Map(
    readdirSync('/proc')
      .filter(name => /^\d+$/.test(name))
      .map(pid => [`process ${pid}`, readIfThere(`/proc/${pid}/cmdline`)]),
  )

/** The answer of every GET route that is no stream, for each combination of these parameters. */
export async function apiAnswers(daemon: Daemon, params: Record<string, readonly string[]>): Promise<Places> {
  const expand = (path: string): string[] => {
    const name = /:(\w+)/.exec(path)?.[1]
    return name === undefined ? [path] : (params[name] ?? []).flatMap(each => expand(path.replace(`:${name}`, each)))
  }
  const paths = Object.entries<Route>(ROUTES)
    .filter(([name, { events }]) => name.startsWith('GET ') && events === undefined)
    .flatMap(([name]) => expand(name.slice('GET '.length)))
  const places: Places = new Map()
  for (const path of [...paths, '/metrics'])
    places.set(`${daemon.name} ${path}`, (await fetchFrom(daemon.socket, path)).body)
  return places
}
