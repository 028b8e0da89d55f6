import { buffer } from 'node:stream/consumers'
import tar from 'tar-stream'
import { FleetError } from '../../../../protocol/index.ts'
import { call, type Engine, removeContainer } from './engine.ts'

/** Ids inside the container. */
export interface ContainerUser {
  readonly uid: number
  readonly gid: number
}

const numeric = (text: string | undefined): number | undefined =>
  /^\d{1,9}$/.test(text ?? '') ? Number(text) : undefined

/**
 * The ids of `USER[:GROUP]`. Names are looked up in the image, through a container called `scratch` that never starts.
 * Throws `refused` for a name that the image does not know.
 */
export async function findUser(engine: Engine, image: string, user: string, scratch: string): Promise<ContainerUser> {
  const [name = '', group = ''] = user.split(':').map(part => (part === 'root' ? '0' : part))
  const known = { uid: numeric(name || '0'), gid: numeric(group || '0') }
  if (known.uid !== undefined && known.gid !== undefined) return { uid: known.uid, gid: known.gid }
  await removeContainer(engine, scratch, 0)
  await call(engine, ['create', `--name=${scratch}`, '--pull=never', '--network=none', '--entrypoint=/none', image])
  try {
    const account = known.uid === undefined ? await findEntry(engine, `${scratch}:/etc/passwd`, name) : []
    const entry = known.gid === undefined ? await findEntry(engine, `${scratch}:/etc/group`, group) : []
    const uid = known.uid ?? numeric(account[2])
    const gid = group === '' ? numeric(account[3]) : (known.gid ?? numeric(entry[2]))
    if (uid !== undefined && gid !== undefined) return { uid, gid }
    const missing = uid === undefined ? `user ${JSON.stringify(name)}` : `group ${JSON.stringify(group)}`
    throw new FleetError('refused', `the container image has no ${missing}; set "user" to one that it has, or to an id`)
  } finally {
    await removeContainer(engine, scratch, 0)
  }
}

/** The fields of a line of /etc/passwd or /etc/group. None if the name or the file is missing. */
async function findEntry(engine: Engine, file: string, name: string): Promise<string[]> {
  const archive = await call(engine, ['cp', file, '-']).catch((error: Error) => {
    if (!/no such file|could not (be )?f(ou|i)nd/i.test(error.message)) throw error
  })
  if (archive === undefined) return []
  const reader = tar.extract()
  reader.end(archive)
  for await (const entry of reader) {
    const lines = (await buffer(entry as AsyncIterable<Uint8Array>)).toString().split('\n')
    return lines.map(line => line.split(':')).find(fields => fields[0] === name) ?? []
  }
  return []
}
