import type { BigIntStats } from 'node:fs'
import { realpath } from 'node:fs/promises'
import { basename, dirname } from 'node:path'
import { warnOfCapabilities } from './capabilities.ts'
import { assertNoKey, type CredentialRules } from './credentials.ts'
import { assertPath, type FileEntry, headOf, isPrivate } from './entry.ts'
import { readFileEntry } from './file.ts'
import { joinParts, type Tree } from './parts.ts'
import { settledFiles } from './settled.ts'
import { openTree, warnOfMode } from './tree.ts'
import { Warnings } from './warnings.ts'

const NOT_EXECUTABLE = 'an image of kind "file" is not executable on a host; for a program, use --kind tree'
const NOT_PRIVATE =
  'an image of kind "file" is readable by every user of a host; to keep the file private, build the image from a directory that contains it'

/** Whether a file is a program. Checks its first bytes as well as its mode, since downloads lose the executable bit. */
export function isExecutable(file: FileEntry): boolean {
  const head = headOf(file, 4).toString('latin1')
  return (file.mode & 0o111) !== 0 || head === '\x7fELF' || head.startsWith('#!')
}

/** The content of an image of kind `file`. */
export async function readPlainFile(
  location: string,
  info: BigIntStats,
  signal: AbortSignal,
  rules: CredentialRules = {},
): Promise<Tree> {
  const { file, warnings } = await inspect(location, info, signal, rules)
  warnOfMode('file', file.path, file.mode, warnings)
  if (isExecutable(file)) warnings.add(NOT_EXECUTABLE, file.path)
  if (isPrivate('file', file.mode)) warnings.add(NOT_PRIVATE, file.path)
  const parts = [{ size: file.size, identity: file.version, read: file.read }]
  return joinParts(parts, warnings.lines(), () => void headOf(file, 0))
}

/** Creates a tree that holds a single file under `path` or its own name, with the bits of `addedMode` added to its mode. */
export async function readSingleFile(
  location: string,
  info: BigIntStats,
  signal: AbortSignal,
  rules: CredentialRules,
  { addedMode = 0, path }: { readonly addedMode?: number; readonly path?: string } = {},
): Promise<Tree> {
  const { file, warnings } = await inspect(location, info, signal, rules)
  assertPath(file.path, location)
  return openTree(
    [{ ...file, path: path ?? file.path, mode: file.mode | addedMode }],
    warnings,
    () => void headOf(file, 0),
  )
}

async function inspect(
  location: string,
  info: BigIntStats,
  signal: AbortSignal,
  rules: CredentialRules,
): Promise<{ file: FileEntry; warnings: Warnings }> {
  const real = await realpath(location)
  const file = readFileEntry(real, basename(location), info, settledFiles())
  const warnings = new Warnings()
  await assertNoKey(file, rules, warnings)
  await warnOfCapabilities(dirname(real), [{ ...file, path: basename(real) }], warnings, signal)
  return { file, warnings }
}
