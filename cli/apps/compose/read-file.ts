import { stat } from 'node:fs/promises'
import { isAbsolute, join, relative } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { decodeText } from '../../../protocol/input/text.ts'
import { tooLarge } from '../../../protocol/input/yaml.ts'
import { readStart } from '../../input/read-input.ts'
import { secretPrefix } from './names.ts'

const MAX_FILE_BYTES = 1024 * 1024

/** Resolves `path` against `directory`. Unlike `resolve`, it keeps relative paths relative, for shorter messages. */
export const pathFrom = (directory: string, path: string): string => (isAbsolute(path) ? path : join(directory, path))

/** Returns the path from `outer` to `path`, which is empty if they are the same, or undefined if `path` is outside. */
export function pathBelow(outer: string, path: string): string | undefined {
  if (path === outer) return ''
  const prefix = outer.endsWith('/') ? outer : `${outer}/`
  return path.startsWith(prefix) ? path.slice(prefix.length) : undefined
}

/** What the secrets of an env file other than the project's own begin with, since two files may set one variable. */
export const prefixOfFile = (projectDirectory: string, file: string): string =>
  `${secretPrefix(relative(projectDirectory, file))}__`

/** Reads a file of at most 1 MiB. Returns undefined if it does not exist. */
export async function readIfThere(file: string): Promise<Buffer | undefined> {
  if (file.includes('\0') || !(await stat(file).catch(() => undefined))?.isFile()) return undefined
  const bytes = await readStart(file, MAX_FILE_BYTES).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError('bad-input', `cannot read ${file}: ${error.code}`)
  })
  if (bytes.byteLength > MAX_FILE_BYTES) throw tooLarge(file, bytes, MAX_FILE_BYTES)
  return bytes
}

export async function readText(file: string): Promise<string | undefined> {
  const bytes = await readIfThere(file)
  return bytes && decodeText(bytes)
}
