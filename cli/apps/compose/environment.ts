// Converts a Compose service's `env_file`, `environment` and `secrets` keys.
import { posix } from 'node:path'
import { decodeText } from '../../../protocol/input/text.ts'
import { isCredential } from './credentials.ts'
import type { Field } from './field.ts'
import { type Project, pathFrom, readIfThere } from './project.ts'
import type { Setting } from './service.ts'
import type { Text } from './variables.ts'

export async function readEnvironment(project: Project, service: Field): Promise<Map<string, Setting>> {
  const env = new Map<string, Setting>()
  for (const [name, field] of await readEnvFiles(project, service)) env.set(name, settingOf(project, name, field))
  for (const [name, field] of service.get('environment')?.entries() ?? []) {
    const given = field.isEmpty ? project.variables.get(name) : field.node
    if (given !== undefined) env.set(name, settingOf(project, name, field.sibling(name, given)))
    else if (isCredential(name, undefined)) env.set(name, { text: project.credentials.addUnset(name), field })
    else {
      env.delete(name)
      field.drop('the variable has no value; add it to run.env or run.secrets if the app needs it')
    }
  }
  for (const secret of service.get('secrets')?.items() ?? []) readSecret(project, secret, env)
  return env
}

function settingOf({ credentials }: Project, name: string, field: Field): Setting {
  const value = field.text()
  const { place } = field.node
  const text = isCredential(name, value)
    ? credentials.add({ name, value, origin: `the value of ${name} in ${place}` })
    : credentials.markInside(value, name, place)
  return { text, field }
}

async function readEnvFiles(project: Project, service: Field): Promise<[string, Field][]> {
  const values = new Map<string, Text>()
  const list = service.get('env_file')
  for (const item of list?.items() ?? []) {
    const named = item.isText ? item : item.get('path')
    if (named === undefined) throw item.mistake('expected a path')
    const isRequired = item.isText || (item.get('required')?.boolean() ?? true)
    const isRaw = !item.isText && item.get('format')?.text() === 'raw'
    const file = pathFrom(named.node.directory, named.text())
    const bytes = await readIfThere(file)
    if (bytes === undefined) {
      item.drop(`there is no file ${file}${isRequired ? '; add its variables to run.env and run.secrets' : ''}`)
      continue
    }
    for (const entry of project.variables.with(values).parse(file, decodeText(bytes), isRaw)) values.set(...entry)
    item.review(`the variables in ${file} are copied into run.env; make sure that none of them is a secret`)
  }
  return [...values].map(([name, text]) => [name, list!.sibling(`env_file.${name}`, text)])
}

/**
 * Converts a Compose secret file into an environment variable. This relies on the convention that an image which reads
 * a secret's path from NAME_FILE also accepts the value in NAME.
 */
function readSecret(project: Project, item: Field, env: Map<string, Setting>): void {
  const source = (item.isText ? item : item.get('source'))?.text() ?? ''
  const target = posix.resolve('/run/secrets', (item.isText ? undefined : item.get('target'))?.text() ?? source)
  const readers = [...env].filter(([name, { text }]) => text === target && /_FILE$/.test(name))
  const marker = markSecret(project, source, item)
  for (const [name, { field }] of readers) {
    const plain = name.replace(/_+FILE$/, '')
    env.delete(name)
    env.set(plain, { text: marker, field })
    field.review(
      `fleetd passes secrets as variables, so the container gets ${plain} instead of ${name}; check that the image reads ${plain}`,
    )
  }
  if (readers.length > 0) return
  const name = project.credentials.of(marker).name
  if (!env.has(name)) env.set(name, { text: marker, field: item })
  item.review(
    `fleetd passes secrets as environment variables, so there is no ${target} file; have the app read ${name}`,
  )
}

function markSecret({ root, credentials, variables }: Project, source: string, item: Field): string {
  const definition = root.get('secrets')?.get(source)
  const name = source.toUpperCase()
  const [file, variable] = [definition?.get('file'), definition?.get('environment')?.text()]
  if (file !== undefined) {
    const path = pathFrom(file.node.directory, file.text())
    return credentials.add({ name, value: `\${${name}}`, origin: `the secret ${source}`, file: path })
  }
  const given = variable === undefined ? undefined : variables.get(variable)
  if (given?.value)
    return credentials.add({ name, value: given.value, origin: `the value of ${variable} in ${given.place}` })
  return credentials.add({ name, value: `\${${name}}`, origin: `the secret ${source} of ${item.node.place}` })
}
