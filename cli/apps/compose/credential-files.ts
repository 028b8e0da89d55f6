// Finds the files of a project that may hold credentials, so that no mount carries one into a release.
import { readdir, realpath, stat } from 'node:fs/promises'
import { basename, join, resolve } from 'node:path'
import { LIMITS } from '../../../protocol/limits.ts'
import { PRIVATE_KEY } from './credentials.ts'
import { envFilePath } from './environment.ts'
import type { Project } from './project.ts'
import { pathBelow, pathFrom, readText } from './read-file.ts'
import type { Service } from './service.ts'
import { childOf } from './tree.ts'

const ENV_FILE = /^\.env(\.(?!example$|sample$|template$|dist$).*)?$/
const COMPOSE_FILE = /^(docker-)?compose([.-].*)?\.ya?ml$/
const KEY_FILE = /\.(key|pem)$|^id_\w+$|_key$/
/** Libraries come with keys for their tests. */
const LIBRARIES = ['.git', 'node_modules', 'vendor', '.venv', 'venv', 'site-packages']
/** How many directories of a mount are searched for keys, nearest first. */
const MAX_DIRECTORIES = 256

/** The real paths of the project's Compose files, its env files and the files of its secrets. */
export async function credentialFilesOf(project: Project, services: readonly Service[]): Promise<Set<string>> {
  const { root, directory } = project
  const items = services.flatMap(({ field }) => field.get('env_file')?.items() ?? [])
  const secrets = childOf(root.node, 'secrets')?.value
  const ofSecrets = [...(secrets instanceof Map ? secrets.values() : [])].flatMap(secret => {
    const file = childOf(secret, 'file')
    return typeof file?.value === 'string' ? pathFrom(file.scope.directory, root.values.reveal(file.value)) : []
  })
  const paths = new Set([
    ...project.files,
    ...(await readdir(directory)).filter(name => COMPOSE_FILE.test(name)).map(name => join(directory, name)),
    ...items.flatMap(item => item.withValue({}).attempt(envFilePath) ?? []),
    ...ofSecrets,
  ])
  const real = await Promise.all([...paths].map(path => realpath(resolve(path)).catch(() => [])))
  return new Set(real.flat())
}

export const isComposeFile = (path: string): boolean => /\.ya?ml$/.test(path)

async function isPrivateKey(file: string): Promise<boolean> {
  const { size } = await stat(file)
  return size <= LIMITS.secretValue && PRIVATE_KEY.test((await readText(file)) ?? '')
}

export const isCredentialFile = async (known: ReadonlySet<string>, file: string): Promise<boolean> =>
  ENV_FILE.test(basename(file)) || known.has(await realpath(file)) || (await isPrivateKey(file))

/** Lists the `known` files and the private keys in a directory, relative to it. */
export async function credentialFilesIn(
  known: ReadonlySet<string>,
  directory: string,
): Promise<{ files: string[]; keys: string[] }> {
  const real = await realpath(directory)
  const files = [...known].flatMap(path => pathBelow(real, path) || [])
  const keys: string[] = []
  const directories = ['']
  for (const below of directories) {
    const entries = await readdir(join(real, below), { withFileTypes: true }).catch(() => [])
    for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
      const path = join(below, entry.name)
      if (entry.isDirectory() && !LIBRARIES.includes(entry.name) && directories.length < MAX_DIRECTORIES)
        directories.push(path)
      if (entry.isFile() && KEY_FILE.test(entry.name) && (await isPrivateKey(join(real, path)))) keys.push(path)
    }
  }
  return { files: files.filter(path => !keys.includes(path)), keys }
}
