// Keeps data that is out of use: for a week if it was replaced or has moved, and until it is deleted after a failover.
import { existsSync } from 'node:fs'
import { readdir, rename } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { erase } from '../../rollout/index.ts'
import { unlessMissing } from '../base/state/index.ts'
import { makeDirectory } from './capture.ts'
import type { DataContext } from './context.ts'
import { workRoot } from './data-set.ts'
import { isOlder } from './restore/incoming.ts'
import { isRenamed } from './restore/swap.ts'

const WEEK_MS = 7 * 24 * 3_600_000
const ROOTS = { 'for a week': '.aside', 'until deleted': '.failed-over' } as const
type Term = keyof typeof ROOTS

const rootOf = (context: DataContext, term: Term): string => join(dirname(workRoot(context)), ROOTS[term])
const namesIn = async (root: string): Promise<string[]> => (await unlessMissing(readdir(root))) ?? []

const newPath = async (context: DataContext, app: string, term: Term): Promise<string> =>
  join(await makeDirectory(rootOf(context, term)), `${app}-${new Date().toISOString()}`)

/** Moves a directory to where it stays for a week, and returns that path. */
export async function setAside(context: DataContext, app: string, directory: string): Promise<string> {
  const path = await newPath(context, app, 'for a week')
  await rename(directory, path)
  return path
}

/**
 * Puts aside the FLEET_DATA of each app and then their volumes, in the layout of a snapshot. Returns where, if there were
 * any. Data on a disk of its own stays in place.
 */
export async function putAside(
  context: DataContext,
  apps: readonly string[],
  paths: readonly string[],
  term: Term,
): Promise<string | undefined> {
  const root = await makeDirectory(rootOf(context, term))
  let aside: string | undefined
  for (const [at, path] of paths.entries()) {
    if (!existsSync(path) || !(await isRenamed({ from: root, to: path }))) continue
    aside ??= await newPath(context, apps[0]!, term)
    const parent = await makeDirectory(join(aside, at < apps.length ? 'apps' : 'volumes'))
    await rename(path, join(parent, apps[at] ?? basename(path)))
  }
  for (const app of aside === undefined ? [] : apps) await context.drivers.get(app)?.dataControl?.replaced()
  return aside
}

/** Lists what this host has kept of the apps that have failed over from it. */
export async function keptData(context: DataContext): Promise<{ app: string; path: string }[]> {
  const root = rootOf(context, 'until deleted')
  return (await namesIn(root)).flatMap(name => {
    const app = /^([a-z\d][\w.-]{0,62})-\d{4}-\d\d-\d\dT/i.exec(name)?.[1]
    return app === undefined ? [] : { app, path: join(root, name) }
  })
}

export async function expireAside(context: DataContext): Promise<void> {
  const root = rootOf(context, 'for a week')
  for (const name of await namesIn(root)) if (await isOlder(join(root, name), WEEK_MS)) await erase(join(root, name))
}
