import { mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import {
  type ComposeOptions,
  type ComposeProject,
  findComposeFiles,
  readCompose,
} from '../../../../cli/apps/compose/index.ts'
import type { FleetError } from '../../../../protocol/index.ts'
import { writeFiles } from '../../../support/containers.ts'
import { workspace } from '../../images/build/support.ts'

export interface Options extends Partial<ComposeOptions> {
  readonly files?: Record<string, string | Buffer>
  /** The names of the stack's secrets. */
  readonly stored?: string[]
  /** The name of the project's directory. */
  readonly folder?: string
}

type Section = Record<string, unknown>

export interface Read extends ComposeProject {
  /** The settings of each service. */
  readonly apps: Record<string, Section & { run: Section }>
  /** The value of each secret. */
  readonly values: Record<string, string>
}

export async function read(compose: string | undefined, given: Options = {}): Promise<Read> {
  const { files, stored = [], folder = 'shop', ...options } = given
  const directory = join(workspace(), folder)
  mkdirSync(directory)
  await writeFiles(directory, { ...(compose !== undefined && { 'compose.yaml': compose }), ...files })
  const shell = { PWD: directory, HOME: join(directory, '../home'), ...options.shell }
  const found = await findComposeFiles(directory, readdirSync(directory), shell)
  const envFiles = options.envFiles?.map(file => join(directory, file))
  const project = await readCompose(found, { ...options, shell, envFiles, storedSecrets: async () => stored })
  return {
    ...project,
    apps: Object.fromEntries(project.services.map(({ service, content }) => [service, content])) as Read['apps'],
    values: Object.fromEntries([...project.secrets].map(([name, { value }]) => [name, value])),
    warnings: project.warnings.map(warning => warning.replaceAll(`${directory}/`, '')),
  }
}

/** Returns the lines of the error for a project that is refused. */
export const refusalOf = (compose: string | undefined, options?: Options): Promise<string[]> =>
  read(compose, options).then(
    () => [],
    (error: FleetError) => {
      if (error.code !== 'bad-input') throw error
      const { more = [] } = (error.detail ?? {}) as { more?: string[] }
      return [error.message, ...more].map(line => line.replaceAll(/\/\S*\/shop\//g, ''))
    },
  )

/** Returns a Compose file with one service, `web`, that always restarts. The given lines begin at line 4. */
export const web = (...lines: string[]): string =>
  `services:\n  web:\n${['image: shop', ...lines, 'restart: always'].map(line => `    ${line}\n`).join('')}`

export const runOf = async (compose: string, options?: Options): Promise<Section> =>
  (await read(compose, options)).apps.web!.run

/** Returns the variables that `web` gets, with its secrets filled in. */
export async function envOf(compose: string, options?: Options): Promise<Section> {
  const { apps, values } = await read(compose, options)
  const filled = (text: string): string =>
    apps.web!.interpolate ? text.replaceAll(/\$\$|\$\{secret:(\w+)\}/g, (_, name) => values[name] ?? '$') : text
  return Object.fromEntries(Object.entries(apps.web!.run.env ?? {}).map(([name, text]) => [name, filled(text)]))
}
