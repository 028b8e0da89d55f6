import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { ROUTES } from '../../../protocol/api/routes.ts'
import type { Route } from '../../../protocol/index.ts'
import type { Daemon } from '../../support/daemons.ts'
import { fetchFrom } from '../../support/http.ts'

/** The content to search for leaked secrets, keyed by its origin (such as a file, process or API route). */
export type Places = Map<string, string | Buffer>

/**
 * Returns the forms in which a leaked value could appear: plain text, and base64 at each of the three byte alignments.
 */
function formsOf(value: string): string[] {
  const inner = [0, 1, 2].map(skipped => Buffer.from(value.slice(skipped)).toString('base64').slice(0, -4))
  return [value, ...inner]
}

export const placesWith = (values: readonly string[], places: Places): string[] =>
  [...places].filter(([, content]) => values.flatMap(formsOf).some(form => content.includes(form))).map(([at]) => at)

/**
 * Reads a file. Returns an empty buffer if the file has disappeared, e.g. a /proc file of a process that has exited.
 */
function readIfThere(path: string): Buffer {
  try {
    return statSync(path).isFile() ? readFileSync(path) : Buffer.alloc(0)
  } catch (error) {
    if (['ENOENT', 'ESRCH'].includes((error as NodeJS.ErrnoException).code ?? '')) return Buffer.alloc(0)
    throw error
  }
}

/** Reads every file in a daemon's data directory, keyed by `DAEMON_NAME/PATH`. */
export const filesOf = ({ name, dir }: Daemon): Places =>
  new Map(
    readdirSync(dir, { recursive: true, encoding: 'utf8' }).map(path => [
      `${name}/${path}`,
      readIfThere(join(dir, path)),
    ]),
  )

/**
 * Searches the hosts in `strangers`, which no operator has allowed to hold the secret, and lists their files that
 * contain any of `values`.
 */
export const heldByStrangers = (values: readonly string[], strangers: readonly Daemon[]): string[] =>
  strangers.flatMap(daemon => placesWith(values, filesOf(daemon)))

export const processList = (): Places =>
  new Map(
    readdirSync('/proc')
      .filter(name => /^\d+$/.test(name))
      .map(pid => [`process ${pid}`, readIfThere(`/proc/${pid}/cmdline`)]),
  )

/** Fetches every non-streaming GET route with each combination of `params`, and returns the response bodies. */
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
