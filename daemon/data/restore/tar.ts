// An app's data as a tar: FLEET_DATA is at the top, and the volumes that the app shares are in volumes/ like its own.
import { createReadStream, createWriteStream, existsSync } from 'node:fs'
import { chmod, lchown, lstat, open, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { FleetError } from '../../../protocol/index.ts'
import { diskError } from '../../base/state/index.ts'
import { isRoot, resolved } from '../../host/drivers/index.ts'
import { makeDirectory } from '../capture.ts'
import type { DataContext } from '../context.ts'
import { withCopier } from '../copy/copier.ts'
import type { DataApp, DataSet } from '../data-set.ts'
import { type Operation, unlessStalled } from '../operations.ts'
import { endingWithDaemon, runUnpacker, start } from '../programs.ts'
import { whileThereIsRoom } from '../room.ts'
import { DUMP } from '../snapshots.ts'
import { tarFileOf } from './incoming.ts'
import { assertNoLink, type Layout, layoutOf } from './layout.ts'
import { isDump, type Unpacking } from './sources.ts'

const EXACTLY = ['--numeric-owner', '--sparse', '--acls', '--xattrs', '--xattrs-include=user.*']
const BLOCK_BYTES = 512
/** A mode that no tar gives its top directory. */
const UNLISTED_MODE = 0o1701

/** Yields a tar of one app's part of a staging directory or an unpacked snapshot. A dump is yielded as it is. */
export async function* tarOf(app: DataApp, set: DataSet, copy: string, signal: AbortSignal): AsyncGenerator<Buffer> {
  if (await isDump(copy)) return yield* createReadStream(join(copy, DUMP))
  const { replacements } = await layoutOf(set, copy)
  const path = await resolved(app.path)
  const own = replacements.find(({ to }) => to === path)?.from
  const shared = [...app.volumes.keys()].map(name => `./volumes/${name}`).filter(name => existsSync(join(copy, name)))
  const members = [
    ...(own === undefined ? [] : ['-C', own, '.']),
    ...(shared.length === 0 ? [] : ['-C', copy, ...shared]),
  ]
  if (members.length === 0) throw new FleetError('not-found', `the snapshot has no data of ${app.name}`)
  const command = endingWithDaemon(['tar', '--create', '--file=-', '--format=posix', ...EXACTLY, ...members])
  const done = new AbortController()
  const { child, ended } = await start({ name: 'tar', command, signal: AbortSignal.any([signal, done.signal]) })
  try {
    yield* child.stdout!
    await ended
  } finally {
    done.abort()
    await ended.catch(() => undefined)
  }
}

/** GNU tar takes an archive that was cut between two members for a whole one. A compressed one has its own check. */
async function assertWhole(path: string): Promise<void> {
  const file = await open(path)
  try {
    const { size } = await file.stat()
    const read = async (position: number, length: number): Promise<Buffer> =>
      (await file.read(Buffer.alloc(length), 0, length, Math.max(0, position))).buffer
    if (size === 0) throw new FleetError('bad-input', 'the tar is empty')
    const isPlain = (await read(257, 5)).toString('latin1') === 'ustar'
    if (isPlain && (await read(size - 2 * BLOCK_BYTES, 2 * BLOCK_BYTES)).some(byte => byte !== 0))
      throw new FleetError('bad-input', 'the tar is cut short')
  } finally {
    await file.close()
  }
}

/** A tar need not list its top directory. It then gets the owner of the files, from whom the app takes them over. */
async function settleTop(top: string, replaced: string, isFleetData: boolean): Promise<void> {
  const [first] = await readdir(top, 'buffer')
  if (first === undefined) throw new FleetError('bad-input', 'the tar holds no files')
  const isListed = ((await lstat(top)).mode & 0o7777) !== UNLISTED_MODE
  const { uid, gid } = await lstat(Buffer.concat([Buffer.from(`${top}/`), first]))
  if (!isListed && isRoot()) await lchown(top, uid, gid)
  // Other users must not get into FLEET_DATA because the tar was made from an open directory.
  if (!isListed || isFleetData)
    await chmod(top, ((await lstat(replaced).catch(() => undefined))?.mode ?? 0o700) & 0o777)
}

/** Receives a tar and unpacks it. GNU tar refuses `..` in a name, and makes links that lead out only at the end. */
export async function unpackTar(
  context: DataContext,
  { app, volume, input, isTrusted }: { app: DataApp; volume: string | null; input: Readable; isTrusted: boolean },
  { set, target, operation: { signal: outer, report } }: Omit<Unpacking, 'work'> & { readonly set: DataSet },
): Promise<Layout> {
  const volumes = new Map([...app.volumes].filter(([name]) => set.volumes.has(name)))
  const shared = volume === null ? undefined : volumes.get(volume)
  const to = await resolved(shared ?? app.path)
  const own = volume === null || shared !== undefined ? undefined : join(to, 'volumes', volume)
  if (own !== undefined) {
    await assertNoLink(join(to, 'volumes'))
    if ((await lstat(own).catch(() => undefined))?.isDirectory() !== true) {
      const names = [...volumes.keys(), ...(await readdir(join(to, 'volumes')).catch(() => []))]
      throw new FleetError(
        'not-found',
        `${app.name} has no volume ${volume}; it has ${names.slice(0, 16).join(', ') || 'none'}`,
      )
    }
  }
  const [file, top] = [tarFileOf(set), await makeDirectory(join(target, 'apps', app.name))]
  await chmod(top, UNLISTED_MODE)
  const receive = async ({ signal, report }: Operation): Promise<void> => {
    let bytes = 0
    const count = async function* (pieces: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
      for await (const piece of pieces) {
        bytes += piece.length
        report({ step: 'receiving the tar', bytes })
        yield piece
      }
    }
    await pipeline(input, count, createWriteStream(file, { mode: 0o600 }), { signal }).catch(error => {
      throw signal.aborted ? signal.reason : diskError(error, file)
    })
  }
  await whileThereIsRoom(context, { path: target, signal: outer }, async signal => {
    await unlessStalled({ signal, report }, 'the client', receive)
    await assertWhole(file)
    report({ step: 'unpacking the tar' })
    const command = [
      'tar',
      '--extract',
      `--file=${file}`,
      '--force-local',
      `--directory=${top}`,
      '--same-permissions',
      ...EXACTLY,
    ]
    await runUnpacker({ name: 'tar', command, signal }, set.work)
  })
  await rm(file)
  await settleTop(top, own ?? to, volume === null)
  const job = { type: 'finish', path: target, notes: join(target, 'none'), isTrusted } as const
  await withCopier(context, job, outer, copier => copier.pass())
  if (volume !== null) return { replacements: [{ from: top, to: own ?? to }], unchanged: [] }
  return layoutOf({ ...set, apps: [app], volumes }, target)
}
