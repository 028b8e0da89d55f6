// The tar of an export or an import, which is a file or a standard stream.
import { once } from 'node:events'
import { lstat, open, rename, rm, stat } from 'node:fs/promises'
import { FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import type { Attachments } from './order.ts'

export const isStream = (file: string | undefined): file is '-' | undefined => file === undefined || file === '-'

const fileError =
  (verb: string, file: string) =>
  (cause: NodeJS.ErrnoException): never => {
    throw new FleetError(
      cause.code === 'ENOSPC' ? 'no-space' : 'bad-input',
      `cannot ${verb} ${file}: ${cause.message}`,
      { cause },
    )
  }

export async function tarInput({ terminal }: Context, file: string | undefined): Promise<Attachments> {
  if (isStream(file)) {
    if (terminal.stdin.isTTY) throw new FleetError('bad-input', 'name a tar file, or pipe one in')
    return { input: terminal.stdin }
  }
  if ((await stat(file).catch(fileError('read', file))).isDirectory())
    throw new FleetError('bad-input', `${file} is a directory; pipe in a tar of it, as with: tar -C ${file} -c .`)
  return { input: (await open(file).catch(fileError('read', file))).createReadStream() }
}

/** Returns the number of bytes. The file gets its name only when it is whole, and replaces no other. */
export async function withTarOutput(
  { terminal: { stdout }, signal, json }: Context,
  file: string | undefined,
  work: (attachments: Attachments) => Promise<unknown>,
): Promise<number> {
  let bytes = 0
  const counted = (write: (piece: Uint8Array) => Promise<unknown>): Attachments => ({
    async output(piece) {
      bytes += piece.length
      await write(piece)
    },
  })
  if (isStream(file)) {
    if (stdout.isTTY || json) throw new FleetError('bad-input', 'name a file for the tar, or pipe it into a program')
    await work(counted(async piece => stdout.write(piece) || once(stdout, 'drain', { signal })))
    return bytes
  }
  if (/\.(t?gz|zst|xz|bz2|zip)$/i.test(file))
    throw new FleetError(
      'bad-input',
      `the tar is not compressed; name it *.tar, or leave out ${file} and pipe it into a compressor`,
    )
  if (await lstat(file).catch(() => undefined))
    throw new FleetError('conflict', `${file} already exists; name a different file`)
  const partial = `${file}.${process.pid}.partial`
  const handle = await open(partial, 'wx', 0o600).catch(fileError('write', file))
  try {
    await work(counted(piece => handle.appendFile(piece).catch(fileError('write', file))))
    await handle.sync().catch(fileError('write', file))
    await rename(partial, file).catch(fileError('write', file))
    return bytes
  } finally {
    await handle.close()
    await rm(partial, { force: true })
  }
}
