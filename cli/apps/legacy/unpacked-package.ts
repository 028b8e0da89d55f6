// fleetctl 0.2 unpacked package sources such as app.jar. This module supports deploy files that still rely on that.
import { realpath, stat } from 'node:fs/promises'
import { basename, posix } from 'node:path'
import type { RunSettings } from '../../../protocol/index.ts'
import { readFileEntry } from '../../../protocol/tree/index.ts'
import { isPackageFile, packageMembers } from '../../images/build/package-file.ts'

export interface PackageUse {
  /** False if the package must be unpacked, because the command refers to files inside it. */
  readonly keepsPackages: boolean
  readonly warnings: readonly string[]
}

const AS_FILE: PackageUse = { keepsPackages: true, warnings: [] }

/** Decides from the run settings whether a package such as app.jar is deployed as one file or unpacked. */
export async function packageUse(path: string, run: RunSettings): Promise<PackageUse> {
  const name = basename(path)
  const info = await stat(path, { bigint: true })
  if (!info.isFile() || !isPackageFile(readFileEntry(await realpath(path), name, info))) return AS_FILE
  if (wordsOf(run).some(word => isPatternFor(word, name))) return AS_FILE
  const used = memberUsed(wordsOf([run.command, run.env]), await packageMembers(path))
  const warning =
    used === undefined
      ? `${name} is deployed as one file, but run.command does not refer to it; to deploy its unpacked contents instead, give it a .zip name`
      : `${name} is unpacked, because the command uses "${used}" in it; to deploy it as one file, name it in ` +
        'run.command, and to keep it unpacked without this warning, give it a .zip name'
  return { keepsPackages: used === undefined, warnings: [warning] }
}

/** Splits all strings in a value into words. Paths under $PWD are made relative. */
function wordsOf(value: unknown): string[] {
  if (typeof value === 'object' && value !== null) return Object.values(value).flatMap(wordsOf)
  if (typeof value !== 'string') return []
  const words = value.replaceAll(/\$\{?PWD\b\}?|\$\(pwd\)/g, '.').split(/[\s"'=:;,()[\]&|<>]+/)
  return words.filter(Boolean).map(word => posix.normalize(word))
}

/** Whether `word` refers to the package file, as in `app.jar`, `app-*.jar` or Python's `app.pyz/inner/path`. */
function isPatternFor(word: string, name: string): boolean {
  const [start = '', ...rest] = word.split('/')[0]!.split('*')
  return rest.length === 0 ? start === name : name.startsWith(start) && name.endsWith(rest.at(-1)!)
}

/**
 * Finds a word that names a file, directory, Java class or Python module in the package. If there is none, looks for
 * `.` or `./`, which refers to the unpacked package as a whole.
 */
function memberUsed(words: readonly string[], members: readonly string[]): string | undefined {
  const isMember = (word: string): boolean => {
    const path = word.replace(/\/\*?$/, '')
    const files = [path, ...['.class', '.py'].map(suffix => `${path.replaceAll('.', '/')}${suffix}`)]
    const directories = [`${path}/`, `${path.replaceAll('.', '/')}/`]
    return members.some(member => files.includes(member) || directories.some(each => member.startsWith(each)))
  }
  return words.find(isMember) ?? words.find(word => word === '.' || word === './')
}
