// `deploy --init` for a Compose project: writes its deploy files, and says what is left to do.
import { lstat, rm, writeFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { Document, isScalar, visit } from 'yaml'
import { FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { findLocalImages } from '../../images/build/container/engine.ts'
import { fitted } from '../../output/fit.ts'
import { plain } from '../../output/text.ts'
import { type Conversion, type ConvertedService, convertCompose, type Note } from '../compose/index.ts'
import { joinWords } from '../compose/shell.ts'
import { type BuildPaths, describeSchema, writeSchema } from '../file/schema-file.ts'
import { SCHEMA_LINE } from '../file/schema-name.ts'

const COMMENT_COLUMNS = 116
const SHORT_LISTS = /^(command|entrypoint|exec|platform|aliases|unredacted|sharedVolumes|groupSecrets|cap(Add|Drop))$/
const HEADINGS = { dropped: 'Not carried over:', review: 'To check or edit:' } as const

interface Written extends ConvertedService {
  readonly file: string
}

interface Plan extends Omit<Conversion, 'services'> {
  readonly services: readonly Written[]
}

export async function initFromCompose(context: Context, files: string[], group: string | undefined): Promise<number> {
  const conversion = await planOf(context, await convertCompose(files, { shell: context.terminal.env }), group)
  await writeAll(conversion)
  const { services, notes } = conversion
  const secrets = conversion.secrets.map(secret => ({ name: secret.name, ...originOf(secret) }))
  const paths = services.map(({ file }) => file)
  const builds = services.flatMap(({ content }) => (content.build as BuildPaths | undefined) ?? [])
  const schema = await writeSchema(dirname(paths[0]!), builds)
  const summary = `wrote ${paths.join(', ')} from ${files.join(' and ')}\n${describeSchema(schema)}`
  const commands = commandsOf(conversion)
  const written = services.map(({ service, file, leftOut }) => ({ service, file, leftOut }))
  const sections = sectionsOf(notes, ({ place, key, text }) => `  ${place}: ${key.replace(/^services\./, '')}: ${text}`)
  context.show({ file: paths[0], from: files, services: written, secrets, notes, commands, ...schema }, () =>
    [summary, ...sections, 'Then run:'].join('\n\n'),
  )
  // Print the commands without line wrapping, so that they can be copied.
  if (!context.json) for (const command of commands) context.print(`  ${command}`)
  return 0
}

async function planOf(context: Context, conversion: Conversion, given: string | undefined): Promise<Plan> {
  const group = given ?? conversion.group
  const services: Written[] = []
  for (const service of conversion.services) {
    const { stack, name, source, build, interpolate, ...rest } = service.content
    const origin = { source: (await localSource(context, service)) ?? source, build }
    const content = Object.assign({ stack, name, group, ...origin, interpolate }, rest, { group })
    services.push({ ...service, content, file: join(conversion.directory, `deploy.${name}.yaml`) })
  }
  return { ...conversion, group, services }
}

/** An image that was built on this machine is read from its podman or Docker. */
async function localSource(context: Context, { image }: ConvertedService): Promise<string | undefined> {
  if (image === undefined || image.pull === 'always') return undefined
  const { reference, pull } = image
  const isLocal =
    pull === 'never' ||
    reference.startsWith('localhost/') ||
    (await findLocalImages(context, reference))[0]?.isFromRegistry === false
  return isLocal ? reference + (/:[^/]+$/.test(reference) ? '' : ':latest') : undefined
}

function originOf({ name, origin, place, isSet }: Conversion['secrets'][number]): { origin: string; file?: string } {
  if (origin === 'file') return { origin: `the content of ${place}`, file: place }
  return { origin: isSet ? `the value in ${place}` : `${name} is not set; choose a value` }
}

function sectionsOf(notes: readonly Note[], line: (note: Note) => string): string[] {
  return Object.entries(HEADINGS).flatMap(([code, heading]) => {
    const lines = notes.filter(note => note.code === code).map(note => plain(line(note)))
    return lines.length === 0 ? [] : [[heading, ...lines].join('\n')]
  })
}

function commandsOf({ stack, group, services, secrets }: Plan): string[] {
  const scope = ['--stack', stack, ...(group === undefined ? [] : ['--group', group])]
  const setting = secrets.map(secret => {
    if (secret.origin === 'dotenv' && secret.isSet)
      return joinWords(['fleetctl', 'secret', 'import', secret.place.replace(/:\d+$/, ''), ...scope])
    const { origin, file } = originOf(secret)
    const flags = [...scope, ...(file ? ['--from-file', file] : [])]
    return `${joinWords(['fleetctl', 'secret', 'set', secret.name, ...flags])}   # ${plain(origin)}`
  })
  const deploying = services.map(({ file, leftOut }) => {
    const command = joinWords(['fleetctl', 'deploy', file])
    return leftOut === undefined ? command : `# ${command}   # ${leftOut}`
  })
  return [...new Set(setting), ...deploying]
}

/** Writes every service's deploy file. If one cannot be written, none of the new files is kept. */
async function writeAll(conversion: Plan): Promise<void> {
  const existing: string[] = []
  for (const { file } of conversion.services) if (await lstat(file).catch(() => undefined)) existing.push(file)
  if (existing.length > 0)
    throw new FleetError(
      'conflict',
      `${existing.join(', ')} ${existing.length === 1 ? 'exists' : 'exist'} already, so nothing was written; ` +
        `run "fleetctl deploy ${existing[0]}", or remove the files to start again`,
    )
  const written: string[] = []
  for (const service of conversion.services) {
    await writeFile(service.file, textOf(service, conversion), { flag: 'wx' }).catch(
      async (error: NodeJS.ErrnoException) => {
        await Promise.all(written.map(file => rm(file)))
        throw new FleetError('bad-input', `cannot write ${service.file}: ${error.code}`)
      },
    )
    written.push(service.file)
  }
}

function textOf({ service, content }: ConvertedService, { files, notes }: Plan): string {
  const document = new Document(content, { aliasDuplicateObjects: false })
  visit(document, {
    Pair(_, { key, value }) {
      const isShortList = isScalar(key) && SHORT_LISTS.test(String(key.value))
      if (isShortList && !isScalar(value)) Object.assign(value as object, { flow: true })
    },
  })
  const own = notes.filter(note => note.service === service)
  const sections = sectionsOf(own, ({ key, text }) => `* ${key.replace(/^services\./, '')}: ${text}`)
  const header = [`The service ${service} of ${files.map(file => basename(file)).join(' and ')}.`, ...sections]
  const comment = fitted(header.join('\n\n'), COMMENT_COLUMNS).replaceAll(/^/gm, '# ').replaceAll(/ +$/gm, '')
  return `${SCHEMA_LINE}\n${comment}\n\n${document.toString({ lineWidth: 0, flowCollectionPadding: false })}`
}
