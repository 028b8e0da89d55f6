import { type PathSelection, Warnings } from '../../../protocol/tree/index.ts'
import { matcherOf, namedBy, selectionOf } from './selection.ts'

const TEMPLATE = /\.(example|sample|template|dist)$/
/** At the top, anything of these names. Below it only files, since a directory `.env` is a Python environment. */
const isTopLevelEnv = matcherOf(['/.env', '/.env.*'])
const ENV_FILE = /(^|\/)\.env(\.[^/]*)?$/

const ENV_LEFT_OUT =
  'left out, because .env files stay on this machine; use run.env or run.secrets, and list the file under "exclude", ' +
  'or under "include" to deploy it'

export interface DeploySelection {
  readonly select: PathSelection
  /** Whether the deploy file asks for this file by name. */
  isWanted(path: string): boolean
  /** Names what `select` has left out that the deploy file does not exclude. */
  notices(): string[]
}

/** What a deploy takes of its source: no history, and no `.env` file unless it is asked for by name. */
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
