import { readdir, stat } from 'node:fs/promises'
import { basename } from 'node:path'
import { FleetError } from '../../../protocol/errors.ts'
import { decodeText } from '../../../protocol/input/text.ts'
import { readUpTo } from '../../input/read-input.ts'
import { findComposeFiles } from '../compose/index.ts'
import { findDeployFile } from '../file/file.ts'

const COMPOSE_NAME = /^(docker-)?compose(\..+)?\.ya?ml$/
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
  if (info?.isDirectory())
    return (await findDeployFile(place)) === undefined ? findComposeFiles(place, await readdir(place), shell) : []
  if (info?.isFile() !== true) return []
  const bytes = await readUpTo(place, MAX_BYTES).catch(() => undefined)
  const text = bytes === undefined ? '' : decodeText(bytes)
  const keys = topKeysOf(text)
  const isDeployFile = keys.includes('source') || keys.includes('build')
  return !isDeployFile && (COMPOSE_NAME.test(basename(place)) || keys.includes('services')) ? [place] : []
}

/** Lists a file's top-level keys without parsing it as YAML, so that its errors come from the reader that it is for. */
function topKeysOf(text: string): string[] {
  try {
    return Object.keys(JSON.parse(text))
  } catch {
    return [...text.matchAll(/^["']?(\w+)["']?[ \t]*:/gm)].map(([, key]) => key!)
  }
}
