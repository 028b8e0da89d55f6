// Finds the stack that the current directory deploys.
import { readdir } from 'node:fs/promises'
import { FleetError, toFleetError } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { findDeployFile, readDeployFile } from '../file/file.ts'

export interface LocalProject {
  readonly stack: string
  readonly group: string | undefined
  /** True for a deploy.yaml, and for a Compose project that `deploy --init` converted. */
  readonly hasDeployFiles: boolean
}

/** If `isNeeded`, throws for a Compose file that cannot be read, since a secret would otherwise go to the whole group. */
export async function projectHere({ terminal }: Context, isNeeded: boolean): Promise<LocalProject | undefined> {
  if ((await findDeployFile('.')) !== undefined) {
    const file = await readDeployFile('.').catch(() => undefined)
    return file?.stack === undefined ? undefined : { stack: file.stack, group: file.group, hasDeployFiles: true }
  }
  const names = await readdir('.').catch((): string[] => [])
  const hasDeployFiles = names.some(name => /^deploy\..+\.ya?ml$/.test(name))
  const { findComposeFiles, identifyProject } = await import('../compose/index.ts')
  try {
    const files = await findComposeFiles('.', names, terminal.env)
    return files.length === 0
      ? undefined
      : { ...(await identifyProject(files, { shell: terminal.env })), hasDeployFiles }
  } catch (error) {
    if (hasDeployFiles || !isNeeded) return undefined
    throw new FleetError(
      'bad-input',
      `cannot tell which stack this directory is: ${toFleetError(error).message}; or add --stack NAME, or --no-stack for a secret of the group`,
    )
  }
}
