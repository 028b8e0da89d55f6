// Reads a service's `environment`, `env_file`, `labels` and `label_file`.
import { resolve } from 'node:path'
import { hideCredentials } from './credentials.ts'
import type { Field } from './field.ts'
import type { Project } from './project.ts'
import { pathFrom, prefixOfFile, readText } from './read-file.ts'
import type { Service } from './service.ts'
import type { Variable } from './variables.ts'

/** Returns the value of a variable or a label, with any credential in it hidden. */
export const namedValue = (name: string, field: Field): string =>
  hideCredentials(name, field.template(), text => field.values.hide(text, field.node.place))

export async function readEnvironment(project: Project, { field: service, draft }: Service): Promise<void> {
  const own = new Map(service.get('environment')?.entries())
  const env = await readFiles(project, service.get('env_file'), key => asVariable(own.get(key)))
  for (const [name, field] of own) {
    const inherited = field.isEmpty ? field.node.scope.variables.inherit(name, field.node.place) : undefined
    if (field.isEmpty && inherited === undefined) env.delete(name)
    else env.set(name, inherited === undefined ? field : field.withValue(inherited))
  }
  for (const [name, field] of env)
    field.attempt(() => {
      if (name === '' || /^#|[\s\p{Cc}]/u.test(name)) throw field.refusal('this is not a valid name for a variable')
      draft.set(['run', 'env', name], namedValue(name, field), field)
    })
}

export async function readLabels(project: Project, { field: service, draft }: Service): Promise<void> {
  const files = await readFiles(project, service.get('label_file'))
  for (const [name, field] of new Map([...files, ...(service.get('labels')?.entries() ?? [])]))
    field.attempt(() => draft.set(['run', 'labels', name], field.isEmpty ? '' : namedValue(name, field), field))
}

/** An env file may refer to the service's `environment`. */
function asVariable(field: Field | undefined): Variable | undefined {
  if (!field?.isText) return undefined
  const text = field.node.value as string
  const parts = field.values.in(text)
  return {
    name: field.path.at(-1)!,
    value: parts.some(({ value }) => value === undefined) ? undefined : field.values.reveal(text),
    origin: 'literal',
    place: field.node.place,
    isCredential: parts.some(({ isCredential }) => isCredential),
    isPublic: false,
  }
}

export function envFilePath(item: Field): string {
  const named = item.isText ? item : item.get('path')
  if (named === undefined) throw item.mistake('expected a path')
  return pathFrom(named.node.scope.directory, named.local())
}

async function readFiles(
  project: Project,
  list: Field | undefined,
  own?: (key: string) => Variable | undefined,
): Promise<Map<string, Field>> {
  const found = new Map<string, Variable>()
  if (list === undefined) return new Map()
  for (const item of list.items())
    await item.attemptAsync(async () => {
      const path = envFilePath(item)
      const isRequired = item.isText || (item.get('required')?.boolean() ?? true)
      const format = item.isText ? undefined : item.get('format')
      if (format !== undefined && format.text() !== 'raw') throw format.mistake('expected raw')
      item.values.spend(4096, item.node.place)
      const text = await readText(path)
      if (text === undefined && isRequired && path !== '/dev/null')
        throw item.refusal(
          `there is no file ${path}; create it. A line with only a NAME takes its value from the stack's secrets`,
        )
      const file = {
        path,
        text: text ?? '',
        prefix: prefixOfFile(project.directory, path),
        isRaw: format !== undefined,
      }
      const isProjects = project.envFiles.includes(resolve(path))
      item.node.scope.variables.read({ ...file, origin: 'env_file' }, found, own)
      if (isProjects) shareNames(project, found, file.prefix)
    })
  const { variables } = list.node.scope
  return new Map(
    [...found].map(([key, variable]) => {
      const place = variable.origin === 'shell' || variable.value === undefined ? list.node.place : variable.place
      return [key, list.withValue({ ...variables.textOf(variable, place), place })]
    }),
  )
}

/** With `env_file: .env`, a variable is the same secret as `${NAME}`, unless the shell gives that another value. */
function shareNames({ variables }: Project, found: Map<string, Variable>, prefix: string): void {
  for (const [key, variable] of found) {
    const same = variables.given(key)
    if (variable.name.startsWith(prefix) && same !== undefined && same.value === variable.value) found.set(key, same)
  }
}
