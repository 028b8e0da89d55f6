import { type PathSelection, Warnings } from '../../../protocol/tree/index.ts'
import { matcherOf, namedBy, selectionOf } from './selection.ts'

const TEMPLATE = /\.(example|sample|template|dist)$/
/**
 * Matches top-level .env files and directories. Nested `.env` directories do not match, because they are likely to be
 * Python virtual environments.
 */
const isTopLevelEnv = matcherOf(['/.env', '/.env.*'])
const ENV_FILE = /(^|\/)\.env(\.[^/]*)?$/

const ENV_LEFT_OUT =
  'left out, as .env files are skipped by default; use run.env or run.secrets and list the file under "exclude", ' +
  'or list it under "include" to deploy it'

export interface DeploySelection {
  readonly select: PathSelection
  /** Whether the deploy file asks for this file by name. */
  isWanted(path: string): boolean
  /** Returns notices about the .env files that `select` skipped although the deploy file does not exclude them. */
  notices(): string[]
}

/** Selects the source files to deploy. Skips .git, and any `.env` file that is not explicitly included by name. */
export function deploySelection(exclude: readonly string[], include: readonly string[]): DeploySelection {
  const byPatterns = selectionOf(['.git', ...exclude], include)
  const exceptions = exclude.filter(pattern => pattern.startsWith('!')).map(pattern => pattern.slice(1))
  const isWanted = namedBy([...exceptions, ...include])
  const belowEnv = selectionOf(['/.env', '/.env.*', ...exclude], include)
  const leftOut = new Set<string>()
  const select: PathSelection = (path, isDirectory) => {
    const verdict = byPatterns(path, isDirectory)
    if (verdict !== 'keep' || !path.includes('.env')) return verdict
    const isEnvFile = !isDirectory && ENV_FILE.test(path) && !(TEMPLATE.test(path) && path.includes('/'))
    if (!isEnvFile && !isTopLevelEnv(path)) return verdict
    const envVerdict = isEnvFile ? (isWanted(path) ? 'keep' : 'skip') : belowEnv(path, isDirectory)
    if (envVerdict !== 'keep' && !TEMPLATE.test(path)) leftOut.add(isEnvFile ? path : path.split('/', 1)[0]!)
    return envVerdict
  }
  function notices(): string[] {
    const warnings = new Warnings()
    for (const path of leftOut) warnings.add(ENV_LEFT_OUT, path)
    return warnings.lines()
  }
  return { select, isWanted, notices }
}
