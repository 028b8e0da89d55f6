// Compares what `fleetctl deploy` would run with what `docker compose config` says, for a set of Compose projects.
//
//   npx tsx test/compose/main.ts [--verbose] PLACE
//
// PLACE is a directory, which is searched for projects, or a file that lists project directories. COMPOSE names
// Compose's program (default: docker-compose). Exits with 1 if any project differs.
import { execFileSync } from 'node:child_process'
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { findComposeFiles, readCompose } from '../../cli/apps/compose/index.ts'
import { FleetError } from '../../protocol/errors.ts'
import { type Config, differences } from './differences.ts'

const COMPOSE_FILE = /^(docker-)?compose\.ya?ml$/

function projectsIn(place: string): string[] {
  if (statSync(place).isFile())
    return readFileSync(place, 'utf8')
      .split('\n')
      .filter(Boolean)
      .map(line => resolve(dirname(place), line))
  const entries = readdirSync(place, { withFileTypes: true })
  const below = entries.filter(entry => entry.isDirectory() && !['node_modules', '.git'].includes(entry.name))
  return [
    ...(entries.some(({ name }) => COMPOSE_FILE.test(name)) ? [resolve(place)] : []),
    ...below.flatMap(({ name }) => projectsIn(join(place, name))),
  ]
}

/** Returns Compose's reading of the project, or its error message. */
function configOf(directory: string, env: NodeJS.ProcessEnv): Config | string {
  try {
    const options = { cwd: directory, env, encoding: 'utf8', stdio: 'pipe', maxBuffer: 2 ** 26 } as const
    const json = execFileSync(process.env.COMPOSE ?? 'docker-compose', ['config', '--format', 'json'], options)
    // Compose escapes dollar signs in what it prints.
    return JSON.parse(json, (_, value) => (typeof value === 'string' ? value.replaceAll('$$', '$') : value))
  } catch (error) {
    const { stderr, code } = error as { stderr?: string; code?: string }
    if (code === 'ENOENT') throw new Error('cannot run Compose; set COMPOSE to the path of its program')
    return `${stderr}`.trim().split('\n').at(-1)!
  }
}

type Verdict = 'agrees' | 'differs' | 'refused' | 'refused by Compose too' | 'refused only by Compose'

async function judge(
  directory: string,
): Promise<{ verdict: Verdict; lines: readonly string[]; warnings?: readonly string[] }> {
  const shell = { PATH: process.env.PATH, HOME: '/nonexistent', PWD: directory }
  const config = configOf(directory, shell)
  try {
    const project = await readCompose(await findComposeFiles(directory, readdirSync(directory), shell), { shell })
    if (typeof config === 'string') return { verdict: 'refused only by Compose', lines: [config] }
    const lines = differences(project, config)
    return { verdict: lines.length === 0 ? 'agrees' : 'differs', lines, warnings: project.warnings }
  } catch (error) {
    if (!(error instanceof FleetError)) throw error
    const lines = [error.message, ...((error.detail as { more?: string[] } | undefined)?.more ?? [])]
    return { verdict: typeof config === 'string' ? 'refused by Compose too' : 'refused', lines }
  }
}

const { values, positionals } = parseArgs({ options: { verbose: { type: 'boolean' } }, allowPositionals: true })
if (positionals.length !== 1) throw new Error('expected a directory of Compose projects, or a file that lists them')
const counts = new Map<Verdict, number>()
const projects = projectsIn(positionals[0]!)
for (const directory of projects) {
  const { verdict, lines, warnings = [] } = await judge(directory)
  counts.set(verdict, (counts.get(verdict) ?? 0) + 1)
  const details = [...lines, ...(values.verbose ? warnings.map(warning => `warning: ${warning}`) : [])]
  if (verdict !== 'agrees' || values.verbose) console.log(`${verdict}: ${relative('.', directory)}`)
  for (const line of details) console.log(`  ${line.replaceAll(`${directory}/`, '')}`)
}
console.log(`${projects.length} projects: ${[...counts].map(([verdict, count]) => `${count} ${verdict}`).join(', ')}`)
process.exitCode = counts.has('differs') ? 1 : 0
