import { readdir, stat } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { decodeText } from '../../../protocol/input/text.ts'
import { readUpTo } from '../../input/read-input.ts'
import { findComposeFiles } from '../compose/index.ts'
import { findDeployFile } from '../file/file.ts'

const COMPOSE_NAME = /^(docker-)?compose(\..+)?\.ya?ml$/
const CONVERTED_NAME = /^deploy\..+\.yaml$/
const MAX_BYTES = 1024 * 1024

/** Returns the Compose files that `deploy` is asked for, or none if `path` is a deploy file or a directory with one. */
export async function composeFilesAt(
  path: string | undefined,
  named: readonly string[] | undefined,
  shell: NodeJS.ProcessEnv,
): Promise<string[]> {
  const info = await stat(path ?? '.').catch(() => undefined)
  if (named !== undefined) {
    if (path !== undefined && info?.isDirectory())
      throw new FleetError('bad-input', `give either the directory ${path} or --file, not both`)
    return [...(path === undefined ? [] : [path]), ...named]
  }
  const place = path ?? '.'
  if (info?.isDirectory()) return composeFilesIn(place, shell)
  if (info?.isFile() !== true) return []
  const keys = await topKeysOf(place)
  return !isDeployFile(keys) && (COMPOSE_NAME.test(basename(place)) || keys.includes('services')) ? [place] : []
}

async function composeFilesIn(directory: string, shell: NodeJS.ProcessEnv): Promise<string[]> {
  if ((await findDeployFile(directory)) !== undefined) return []
  const names = await readdir(directory)
  const files = await findComposeFiles(directory, names, shell)
  if (files.length === 0) return []
  // The Compose file of a converted project would ignore the edits, and could start a second, empty database.
  for (const converted of names.filter(name => CONVERTED_NAME.test(name)).map(name => join(directory, name)))
    if (isDeployFile(await topKeysOf(converted)))
      throw new FleetError(
        'bad-input',
        `there are both deploy files and a Compose file; name one, as in "fleetctl deploy ${converted}" or "fleetctl deploy ${files.map(file => `--file ${file}`).join(' ')}"`,
      )
  return files
}

const isDeployFile = (keys: readonly string[]): boolean => keys.includes('source') || keys.includes('build')

/** Lists a file's top-level keys without parsing it as YAML, so that its errors come from the reader that it is for. */
async function topKeysOf(file: string): Promise<string[]> {
  const bytes = await readUpTo(file, MAX_BYTES).catch(() => undefined)
  const text = bytes === undefined ? '' : decodeText(bytes)
  try {
    return Object.keys(JSON.parse(text))
  } catch {
    return [...text.matchAll(/^["']?(\w+)["']?[ \t]*:/gm)].map(([, key]) => key!)
  }
}
