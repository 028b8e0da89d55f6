import { buffer } from 'node:stream/consumers'
import tar from 'tar-stream'
import { FleetError } from '../../../../protocol/index.ts'
import { call, type Engine, removeContainer } from './engine.ts'

/** The highest uid or gid that podman and Docker accept. */
const MAX_ID = 2 ** 31 - 1

/** A user's uid and gid inside the container. Supplementary groups are omitted, because the engine adds them. */
export interface ContainerUser {
  readonly uid: number
  readonly gid: number
}

/** Reads a file from the image. Returns '' if the file is missing. */
export type ImageFile = (path: '/etc/passwd' | '/etc/group') => Promise<string>

const numeric = (text = ''): number | undefined =>
  /^\+?\d+$/.test(text) && Number(text) <= MAX_ID ? Number(text) : undefined

const entriesOf = (file: string): string[][] =>
  file
    .split('\n')
    .map(line => line.trim())
    .filter(line => line !== '' && !line.startsWith('#'))
    .map(line => line.split(':'))

function unknown(kind: 'user' | 'group', name: string): never {
  throw new FleetError(
    'refused',
    `the container image has no ${kind} ${JSON.stringify(name)}; set "user" to a name that exists in the image, or to a numeric id`,
  )
}

/**
 * Resolves `[USER][:GROUP]` to a uid and gid as podman and Docker do. A number is always treated as an id, and lookups
 * use the first matching line of /etc/passwd or /etc/group. The group defaults to the user's primary group, or to 0 if
 * the user has no passwd entry. Throws `refused` for an unknown name.
 */
export async function resolveUser(user: string, read: ImageFile): Promise<ContainerUser> {
  const [name = '', group = ''] = user.split(':')
  // Skip the lookup for root, the user of most images. Root's group does not affect its write access.
  if (['', '0', 'root'].includes(name) && group === '') return { uid: 0, gid: 0 }
  const id = name === '' ? 0 : numeric(name)
  const accounts = id === undefined || group === '' ? entriesOf(await read('/etc/passwd')) : []
  const account = accounts.find(fields => (id === undefined ? fields[0] === name : numeric(fields[2]) === id))
  const uid = id ?? numeric(account?.[2]) ?? unknown('user', name)
  if (group === '') return { uid, gid: numeric(account?.[3]) ?? 0 }
  const gid = numeric(group) ?? numeric(entriesOf(await read('/etc/group')).find(([each]) => each === group)?.[2])
  return { uid, gid: gid ?? unknown('group', group) }
}

/** Resolves a user by reading the image's files from a temporary container named `scratch`, which is never started. */
export async function findUser(engine: Engine, image: string, user: string, scratch: string): Promise<ContainerUser> {
  const create = async (): Promise<void> => {
    await removeContainer(engine, scratch, 0)
    await call(engine, ['create', `--name=${scratch}`, '--pull=never', '--network=none', '--entrypoint=/none', image])
  }
  let created: Promise<void> | undefined
  try {
    return await resolveUser(user, async path => {
      created ??= create()
      await created
      return copyFile(engine, `${scratch}:${path}`)
    })
  } finally {
    if (created !== undefined) await removeContainer(engine, scratch, 0)
  }
}

/** Reads a file from a container, or '' if it is missing. Docker needs a flag to follow symlinks; podman does not. */
async function copyFile(engine: Engine, file: string): Promise<string> {
  const flags = engine.name === 'docker' ? ['--follow-link'] : []
  const archive = await call(engine, ['cp', ...flags, file, '-']).catch((error: Error) => {
    if (!/no such (file|container:path)|could not (be )?f(ou|i)nd/i.test(error.message)) throw error
  })
  if (archive === undefined) return ''
  const reader = tar.extract()
  reader.end(archive)
  for await (const entry of reader) return (await buffer(entry as AsyncIterable<Uint8Array>)).toString()
  return ''
}
