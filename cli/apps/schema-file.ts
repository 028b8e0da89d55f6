// Writes the JSON Schema beside a project's deploy files, for editors.
import { appendFile, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, isAbsolute, join, relative } from 'node:path'
import { FleetError } from '../../protocol/index.ts'
import type { Context } from '../context.ts'
import { type Build, isRemoteContext } from './build-section.ts'
import { readDeployFile } from './file.ts'
import { DEPLOY_SCHEMA, SCHEMA_LINE } from './schema-name.ts'

export type BuildPaths = Pick<Build, 'context' | 'dockerfile'>

export interface WrittenSchema {
  readonly schema: string
  /** The ignore files to which it was added. */
  readonly ignoredIn: readonly string[]
}

/** `deploy --schema`. `place` is a directory or a deploy file. */
export async function refreshSchema(context: Context, place: string): Promise<number> {
  const isFile = (await stat(place).catch(() => undefined))?.isFile() === true
  // A file with mistakes needs the schema most.
  const build = (await readDeployFile(place).catch(() => undefined))?.build
  const written = await writeSchema(isFile ? dirname(place) : place, build === undefined ? [] : [build])
  context.show(written, () => `${describeSchema(written)}\nA deploy file uses it if it starts with this line:`)
  if (!context.json) context.print(SCHEMA_LINE)
  return 0
}

/** Writes or replaces the schema in `directory`, and keeps it out of the images of `builds`. */
export async function writeSchema(directory: string, builds: readonly BuildPaths[]): Promise<WrittenSchema> {
  const { default: content } = await import('../../protocol/schemas/fleetd-deploy.schema.json')
  const schema = join(directory, DEPLOY_SCHEMA)
  try {
    // It may be a link to a package's copy, which must stay as it is.
    await rm(schema, { force: true })
    await writeFile(schema, `${JSON.stringify(content, null, 2)}\n`)
    const ignoredIn: string[] = []
    for (const build of builds) ignoredIn.push(...(await keepOutOfBuild(directory, build)))
    return { schema, ignoredIn }
  } catch (cause) {
    const { path = schema, code } = cause as NodeJS.ErrnoException
    const message = `cannot write ${path}: ${code}; correct that, then run "fleetctl deploy --schema"`
    throw new FleetError('bad-input', message, { cause })
  }
}

export const describeSchema = ({ schema, ignoredIn }: WrittenSchema): string =>
  `wrote ${schema} for your editor${ignoredIn.length === 0 ? '' : `, and listed it in ${ignoredIn.join(' and ')}`}`

/** With `COPY . .`, each new schema would otherwise make a new image. Returns the files that were changed. */
async function keepOutOfBuild(
  directory: string,
  { context, dockerfile = 'Dockerfile' }: BuildPaths,
): Promise<string[]> {
  const root = isAbsolute(context) ? context : join(directory, context)
  if (isRemoteContext(context) || relative(root, directory).startsWith('..')) return []
  const changed: string[] = []
  // The engines read the last two instead of the first, if they exist.
  for (const name of ['.dockerignore', '.containerignore', `${dockerfile}.dockerignore`]) {
    const file = join(root, name)
    const text = await readFile(file, 'utf8').catch(() => undefined)
    if (text === undefined ? name !== '.dockerignore' : text.includes(DEPLOY_SCHEMA)) continue
    // A new file lists itself, so that the image stays the same.
    const before = text === undefined ? `${name}\n` : /[^\n]$/.test(text) ? '\n' : ''
    await appendFile(file, `${before}**/${DEPLOY_SCHEMA}\n`)
    changed.push(file)
  }
  return changed
}
