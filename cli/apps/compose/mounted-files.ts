// Reads a service's `configs` and `secrets`.
import { isUtf8 } from 'node:buffer'
import { stat } from 'node:fs/promises'
import { posix, relative } from 'node:path'
import { LIMITS } from '../../../protocol/limits.ts'
import { isCredentialFile } from './credential-files.ts'
import { namedValue } from './environment.ts'
import type { Field } from './field.ts'
import { secretPart, secretPrefix } from './names.ts'
import { isExternal } from './network.ts'
import type { Project } from './project.ts'
import { pathFrom, readIfThere } from './read-file.ts'
import type { Service } from './service.ts'
import { modeOf } from './units.ts'

type Kind = 'configs' | 'secrets'

export function definitionOf({ root }: Project, kind: Kind, item: Field): { key: string; definition: Field } {
  const key = (item.isText ? item : item.get('source'))?.text() ?? ''
  const definition = root.get(kind)?.get(key)
  if (definition === undefined) throw item.refusal(`${key} is not defined; add it to the top-level "${kind}"`)
  definition.ignore('labels', 'name')
  return { key, definition }
}

interface Placed {
  readonly target: string
  readonly mode?: string
  readonly uid?: number
  readonly gid?: number
}

export async function readMountedFiles(project: Project, service: Service): Promise<void> {
  for (const kind of ['configs', 'secrets'] as const) {
    const items = (service.field.get(kind)?.items() ?? []).flatMap(item => {
      const placed = item.attempt(() => placeOf(kind, item))
      return placed === undefined ? [] : [[placed.target, { item, placed }] as const]
    })
    for (const { item, placed } of new Map(items).values())
      await item.attemptAsync(() => readItem(project, service, kind, item, placed))
  }
}

function placeOf(kind: Kind, item: Field): Placed {
  const [source, target, mode, uid, gid] = item.isText
    ? [item]
    : ['source', 'target', 'mode', 'uid', 'gid'].map(key => item.get(key))
  return {
    target: posix.resolve(kind === 'secrets' ? '/run/secrets' : '/', target?.text() || (source?.text() ?? '')),
    ...(mode && { mode: modeOf(mode) }),
    ...(uid && { uid: uid.number() }),
    ...(gid && { gid: gid.number() }),
  }
}

async function readItem(project: Project, service: Service, kind: Kind, item: Field, placed: Placed): Promise<void> {
  const { draft } = service
  const { key, definition } = definitionOf(project, kind, item)
  const [file, variable, content] = ['file', 'environment', 'content'].map(each => definition.get(each))
  item.values.spend(2048, item.node.place)
  if (isExternal(definition)) {
    const external = definition.get('external')!
    const name = ((external.isText ? undefined : external.get('name')) ?? definition.get('name'))?.text() ?? key
    if (kind === 'configs')
      throw definition.refusal('an external config exists only in Swarm; give it a file or content')
    const secret = name.replaceAll(/\W/g, '_')
    draft.add('groupSecrets', secret, item)
    return draft.add('run.files', { secret, ...placed }, item)
  }
  if (file !== undefined) {
    const path = pathFrom(file.node.scope.directory, file.local())
    const info = await stat(path).catch(() => undefined)
    if (kind === 'secrets' || (info?.isFile() && (await isCredentialFile(new Set(project.files), path))))
      return addSecretFile(project, service, { field: item, path, name: key, ...placed })
    if (info === undefined) throw file.refusal(`there is no file ${path}; create it`)
    return draft.add(
      'run.files',
      { source: relative(project.directory, path).replace(/^(?!\.\.\/)/, './'), ...placed },
      item,
    )
  }
  if (content !== undefined) return draft.add('run.files', { content: namedValue('', content), ...placed }, item)
  if (variable === undefined) throw definition.mistake('expected file, environment or content')
  const { variables } = variable.node.scope
  const given = variables.inherit(variable.text(), variable.node.place)
  if (given === undefined) throw variable.refusal(`${variable.text()} is not set; set it in .env or the shell`)
  if (kind === 'configs' || given.value === '') return draft.add('run.files', { content: given.value, ...placed }, item)
  const hidden = variables.get(variable.text()) ?? item.values.of(given.value)
  draft.add('run.files', { secret: item.values.mark({ ...hidden, isCredential: true }), ...placed }, item)
}

/** Mounts a file of this machine as a secret. `name` is the secret's key, or the file's path in the project. */
export async function addSecretFile(
  { variables }: Project,
  { draft }: Service,
  {
    field,
    path,
    name: given,
    ...placed
  }: Placed & { readonly field: Field; readonly path: string; readonly name: string },
): Promise<void> {
  const name = `FILE__${given.startsWith('.') ? secretPrefix(given) : secretPart(given.replaceAll(/[.-]/g, '_'))}`
  const { stored, defersCredentials } = variables.sources
  const bytes = await readIfThere(path)
  if (bytes === undefined && !stored.has(name) && !defersCredentials)
    throw field.refusal(`there is no file ${path}; create it, or store the stack's secret ${name}`)
  if (bytes?.byteLength === 0) return draft.add('run.files', { content: '', ...placed }, field)
  if (bytes !== undefined && (bytes.byteLength > LIMITS.secretValue || !isUtf8(bytes) || bytes.includes(0)))
    throw field.refusal(
      `${path} is mounted as a secret, which must be text of at most 64 KiB; put it on the hosts, and mount its absolute path`,
    )
  const secret = field.values.mark({ name, value: bytes?.toString(), origin: 'file', place: path, isCredential: true })
  draft.add('run.files', { secret, ...placed }, field)
}
