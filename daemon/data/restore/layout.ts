// Decides which directory of an unpacked snapshot or tar takes the place of which directory of a data set.
import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import { resolved } from '../../host/drivers/index.ts'
import type { DataApp, DataSet } from '../data-set.ts'

export interface Replacement {
  readonly from: string
  readonly to: string
}

export interface Layout {
  /** In order. One may take a part out of a later one, or put a part into an earlier one. */
  readonly replacements: readonly Replacement[]
  /** The apps and volumes that nothing replaces. */
  readonly unchanged: readonly string[]
}

const kindOf = (path: string): Promise<'directory' | 'file' | 'other' | undefined> =>
  lstat(path).then(
    info => (info.isDirectory() ? 'directory' : info.isFile() ? 'file' : 'other'),
    () => undefined,
  )

/** Throws if a path that leads to others is a link, which could lead anywhere. */
export async function assertNoLink(path: string): Promise<void> {
  if ((await kindOf(path)) === 'other')
    throw new FleetError(
      'refused',
      `${path.split('/').slice(-2).join('/')} is a link or a special file, and not a directory`,
    )
}

async function namesIn(path: string): Promise<string[]> {
  await assertNoLink(path)
  const names = (await kindOf(path)) === 'directory' ? await readdir(path) : []
  for (const name of names) await assertNoLink(join(path, name))
  return names
}

/** A snapshot may be of an app with another name, such as the same service of another stack. */
function counterpartOf({ name }: DataApp, { stack, apps }: DataSet, names: readonly string[]): string | undefined {
  if (names.includes(name)) return name
  const service = stack === undefined ? name : name.slice(stack.length + 1)
  const alike = names.filter(each => each === service || each.endsWith(`-${service}`))
  return alike.length === 1 ? alike[0] : apps.length === 1 && names.length === 1 ? names[0] : undefined
}

/** A volume is its app's own or its stack's, and a snapshot may be from before that changed. */
export async function layoutOf(set: DataSet, unpacked: string): Promise<Layout> {
  const [names, volumes] = [await namesIn(join(unpacked, 'apps')), await namesIn(join(unpacked, 'volumes'))]
  const own: Replacement[] = []
  const [shared, unchanged]: [Replacement[], string[]] = [[], []]
  for (const app of set.apps) {
    const name = counterpartOf(app, set, names)
    const from = name && join(unpacked, 'apps', name)
    if (from && (await kindOf(from)) === 'directory') own.push({ from, to: await resolved(app.path) })
    else unchanged.push(app.name)
  }
  for (const [name, path] of set.volumes) {
    let from = volumes.includes(name) ? join(unpacked, 'volumes', name) : undefined
    for (const app of own)
      if ((await namesIn(join(app.from, 'volumes'))).includes(name)) from ??= join(app.from, 'volumes', name)
    if (from === undefined) unchanged.push(`volume ${name}`)
    else shared.push({ from, to: await resolved(path) })
  }
  const intoOwn = (set.stack === undefined && own.length === 1 ? volumes : []).map(name => ({
    from: join(unpacked, 'volumes', name),
    to: join(own[0]!.to, 'volumes', name),
  }))
  if (intoOwn.length > 0) await assertNoLink(join(own[0]!.from, 'volumes'))
  if (own.length + shared.length === 0)
    throw new FleetError(
      'refused',
      `the snapshot holds ${[...names, ...volumes].slice(0, 8).join(', ') || 'no data of an app'}, and nothing that fits ${set.lead.name}`,
    )
  return { replacements: [...shared, ...own, ...intoOwn], unchanged }
}
