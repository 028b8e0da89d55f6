// Writes the JSON Schema beside a project's deploy files, for editors.
import { appendFile, readFile, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, isAbsolute, join, relative } from 'node:path'
import { FleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { type Build, isRemoteContext } from './build-section.ts'
import { readDeployFile } from './file.ts'
import { DEPLOY_SCHEMA, SCHEMA_LINE } from './schema-name.ts'

export type BuildPaths = Pick<Build, 'context' | 'dockerfile'>

export interface WrittenSchema {
  readonly schema: string
  /** The ignore files, such as .dockerignore, to which the schema's file name was added. */
  readonly ignoredIn: readonly string[]
}

/** Runs `deploy --schema`, which rewrites the JSON Schema file. `place` is a directory or a deploy file. */
export async function refreshSchema(context: Context, place: string): Promise<number> {
  const isFile = (await stat(place).catch(() => undefined))?.isFile() === true
  // Ignore errors in the deploy file, because the schema helps the user to fix them.
  const build = (await readDeployFile(place).catch(() => undefined))?.build
  const written = await writeSchema(isFile ? dirname(place) : place, build === undefined ? [] : [build])
  context.show(written, () => `${describeSchema(written)}\nTo use the schema, start a deploy file with this line:`)
  if (!context.json) context.print(SCHEMA_LINE)
  return 0
}

/** Writes or replaces the schema file in `directory`, and adds it to the ignore files of each build in `builds`. */
export async function writeSchema(directory: string, builds: readonly BuildPaths[]): Promise<WrittenSchema> {
  const { default: content } = await import('../../../protocol/schemas/fleetd-deploy.schema.json')
  const schema = join(directory, DEPLOY_SCHEMA)
  try {
    // Remove the old file first. It may be a link to an installed package's copy, which must not be overwritten.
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

/**
 * Adds the schema file to the build's ignore files, so that `COPY . .` does not change the image on every schema
 * update. Returns the ignore files that were changed.
 */
async function keepOutOfBuild(
  directory: string,
  { context, dockerfile = 'Dockerfile' }: BuildPaths,
): Promise<string[]> {
  const root = isAbsolute(context) ? context : join(directory, context)
  if (isRemoteContext(context) || relative(root, directory).startsWith('..')) return []
  const changed: string[] = []
  // Also update the two alternative ignore files, because container engines prefer them to .dockerignore.
  for (const name of ['.dockerignore', '.containerignore', `${dockerfile}.dockerignore`]) {
    const file = join(root, name)
    const text = await readFile(file, 'utf8').catch(() => undefined)
    if (text === undefined ? name !== '.dockerignore' : text.includes(DEPLOY_SCHEMA)) continue
    // A newly created .dockerignore also ignores itself, so that adding it does not change the image.
    const before = text === undefined ? `${name}\n` : /[^\n]$/.test(text) ? '\n' : ''
    await appendFile(file, `${before}**/${DEPLOY_SCHEMA}\n`)
    changed.push(file)
  }
  return changed
}
