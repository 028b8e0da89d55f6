import type { Stats } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { warnOfCapabilities } from './capabilities.ts'
import { assertPath, type FileEntry, headOf, isPrivate } from './entry.ts'
import { readFileEntry } from './file.ts'
import { openTree, type Tree, warnOfMode } from './tree.ts'
import { Warnings } from './warnings.ts'

const NOT_EXECUTABLE = 'an image of kind file is not executable on a host; build a program with --kind tree'
const NOT_PRIVATE = 'an image of kind file is readable by every user of a host; put it in a directory to keep its mode'

/** Whether a file is a program: by its mode, or by its content, since a download loses the mode. */
export async function isExecutable(file: FileEntry): Promise<boolean> {
  const head = (await headOf(file, 4)).toString('latin1')
  return (file.mode & 0o111) !== 0 || head === '\x7fELF' || head.startsWith('#!')
}

/** The content of an image of kind `file`. */
export async function readPlainFile(location: string, info: Stats, signal: AbortSignal): Promise<Tree> {
  const { file, warnings } = await inspect(location, info, signal)
  warnOfMode('file', file.path, file.mode, warnings)
  if (await isExecutable(file)) warnings.add(NOT_EXECUTABLE, file.path)
  if (isPrivate('file', file.mode)) warnings.add(NOT_PRIVATE, file.path)
  return { warnings: warnings.lines(), bytes: () => file.read() }
}

/** A tree that holds one executable under its own name. */
export async function readExecutable(location: string, info: Stats, signal: AbortSignal): Promise<Tree> {
  const { file, warnings } = await inspect(location, info, signal)
  assertPath(file.path, location)
  return openTree([{ ...file, mode: file.mode | 0o100 }], warnings, signal)
}

async function inspect(
  location: string,
  info: Stats,
  signal: AbortSignal,
): Promise<{ file: FileEntry; warnings: Warnings }> {
  const real = await realpath(location)
  const file = readFileEntry(real, basename(location), info)
  const warnings = new Warnings()
  await warnOfCapabilities(dirname(real), [{ ...file, path: basename(real) }], warnings, signal)
  return { file, warnings }
}
