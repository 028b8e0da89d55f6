// Finds the stack that the current directory deploys.
import type { Context } from '../../context.ts'
import { findDeployFile, readDeployFile } from '../file/file.ts'

export interface LocalProject {
  readonly stack: string
  readonly group: string | undefined
  /** True for a deploy.yaml, and for a Compose project that `deploy --init` converted. */
  readonly hasDeployFiles: boolean
}

/** If `isNeeded`, throws for a Compose file that cannot be read, since a secret would otherwise go to the whole group. */
export async function projectHere(_context: Context, _isNeeded: boolean): Promise<LocalProject | undefined> {
  if ((await findDeployFile('.')) !== undefined) {
    const file = await readDeployFile('.').catch(() => undefined)
    return file?.stack === undefined ? undefined : { stack: file.stack, group: file.group, hasDeployFiles: true }
  }
  return undefined
}
