// Writes tar and ar archives in memory, so that packaging needs no other program, no root and no particular umask.
import { posix } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gzip } from 'node:zlib'
import tar from 'tar-stream'

export type Entry =
  | { readonly type: 'file'; readonly content: Buffer; readonly mode: number }
  | { readonly type: 'symlink'; readonly target: string }

/** Files by their relative paths. Directories are implied. */
export type Tree = ReadonlyMap<string, Entry>

export const file = (content: Buffer | string, mode = 0o644): Entry => ({
  type: 'file',
  content: typeof content === 'string' ? Buffer.from(content) : content,
  mode,
})

export const symlink = (target: string): Entry => ({ type: 'symlink', target })

export const under = (directory: string, tree: Tree): Tree =>
  new Map([...tree].map(([path, entry]) => [`${directory}/${path}`, entry]))

/** Higher levels take twice as long or more, for a package that is less than a tenth smaller. */
const GZIP_LEVEL = 2

export const compress = (bytes: Buffer): Promise<Buffer> =>
  promisify(gzip)(bytes, { level: GZIP_LEVEL, chunkSize: 1 << 20 })

/** Returns a tar archive in which everything belongs to root. The same tree and time give the same bytes. */
export function tarOf(tree: Tree, mtime: Date): Promise<Buffer> {
  const pack = tar.pack()
  const common = { mtime, uid: 0, gid: 0, uname: 'root', gname: 'root' }
  const directories = new Set(['.'])
  const addDirectory = (path: string): void => {
    if (directories.has(path)) return
    directories.add(path)
    addDirectory(posix.dirname(path))
    pack.entry({ ...common, name: `${path}/`, type: 'directory', mode: 0o755 })
  }
  for (const name of [...tree.keys()].sort()) {
    const entry = tree.get(name)!
    addDirectory(posix.dirname(name))
    if (entry.type === 'file') pack.entry({ ...common, name, mode: entry.mode }, entry.content)
    else pack.entry({ ...common, name, type: 'symlink', linkname: entry.target, mode: 0o777 })
  }
  pack.finalize()
  return buffer(pack as AsyncIterable<Buffer>)
}

/** Returns an ar archive in the common format that deb(5) requires. */
export function arOf(members: Readonly<Record<string, Buffer>>, mtime: Date): Buffer {
  const seconds = String(Math.floor(mtime.getTime() / 1000))
  const parts = Object.entries(members).flatMap(([name, content]) => {
    const owner = '0'.padEnd(6).repeat(2)
    const header = `${name.padEnd(16)}${seconds.padEnd(12)}${owner}100644  ${String(content.length).padEnd(10)}\`\n`
    return [Buffer.from(header), content, Buffer.alloc(content.length % 2, '\n')]
  })
  return Buffer.concat([Buffer.from('!<arch>\n'), ...parts])
}
