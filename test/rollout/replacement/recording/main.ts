// Tools for the recording of the replacement machine's effects. Run them with `npx tsx`:
//
//   main.ts compare [COMMIT]   runs that commit's machine beside this one, and prints the first step that differs
//   main.ts record             rewrites effects.txt, once the differences are known to be intended
//
// `compare` also compares wording. It plays the recorded seeds, or those in SEEDS, such as SEEDS=0-20000.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect, isDeepStrictEqual } from 'node:util'
import { build } from 'esbuild'
import type { Replacement } from '../../../../rollout/index.ts'
import type { CreateMachine } from './host.ts'
import { createCurrent, digestOf, GOLDEN_FILE, play, readGolden } from './trace.ts'

const ROOT = join(import.meta.dirname, '../../../..')
/** The commit whose effects were recorded first. Its machine takes flags and other names, and has no recording of its own. */
const FIRST = '48080713'
const FIRST_ENTRY = `
  import { seededRandom } from './protocol/index.ts'
  import { createReplacement } from './rollout/replacement/index.ts'
  const renamed = input =>
    input.type === 'reinstall' ? { type: 'marked', mark: input.reinstall } : { ...input, seat: input.rosterId }
  export function createCurrent(kind, system, init) {
    const { step, view } = createReplacement({
      ...init, system, random: seededRandom(init.seed), mark: init.reinstall,
      surges: kind === 'surge', removable: kind === 'app', hasFallback: kind === 'agent',
    })
    return { step: (now, input) => step(now, renamed(input)), view }
  }`
const ENTRY = "export { createCurrent } from './test/rollout/replacement/recording/trace.ts'"

async function machineAt(commit: string): Promise<CreateMachine> {
  const resolveDir = join(ROOT, 'node_modules/.cache/replacement', commit)
  mkdirSync(resolveDir, { recursive: true })
  const folders = ['protocol', 'rollout', 'test/protocol', 'test/rollout']
  const input = execFileSync('git', ['archive', commit, ...folders], { cwd: ROOT, maxBuffer: 2 ** 28 })
  execFileSync('tar', ['-x', '-C', resolveDir], { input })
  const outfile = join(resolveDir, 'machine.mjs')
  const stdin = { contents: commit === FIRST ? FIRST_ENTRY : ENTRY, resolveDir }
  await build({ stdin, outfile, bundle: true, platform: 'node', format: 'esm', packages: 'external' })
  return (await import(outfile)).createCurrent
}

/** Plays a seed on both machines, and describes the first step in which they differ. */
function firstDifference(seed: number, createOld: CreateMachine): string | undefined {
  const history: string[] = []
  let difference: string | undefined
  const both: CreateMachine = (kind, system, init) => {
    const machines = [createOld, createCurrent].map(create => create(kind, system, init))
    const [old, current] = machines as [Replacement, Replacement]
    history.push(`the daemon starts (${kind})`)
    const step: Replacement['step'] = (now, input) => {
      const results = machines.map(machine => machine.step(now, input))
      const [before, after] = machines.map((machine, index) => {
        const { stage: _stage, isAsking: _isAsking, ...view } = machine.view()
        return { effects: results[index]!, ...view }
      })
      if (difference !== undefined) return results[0]!
      history.push(`${now} ${input.type} -> ${old.view().stage}: ${results[0]!.map(({ type }) => type).join(' ')}`)
      if (!isDeepStrictEqual(before, after))
        difference = inspect({ history: history.slice(-12), before, after, stage: current.view().stage }, { depth: 5 })
      return results[0]!
    }
    return { step, view: old.view }
  }
  play(seed, () => {}, both)
  return difference
}

function seeds(): number[] {
  if (process.env.SEEDS === undefined) return [...readGolden().keys()]
  const [from, to = from] = process.env.SEEDS.split('-').map(Number)
  return Array.from({ length: to! - from! + 1 }, (_, index) => from! + index)
}

const [command, commit = FIRST] = process.argv.slice(2)
if (command === 'record') {
  const entries = [...readGolden().keys()].map(
    (seed, index) => `${seed}:${digestOf(seed)}${index % 10 === 9 ? '\n' : ' '}`,
  )
  writeFileSync(GOLDEN_FILE, `${entries.join('').trim()}\n`)
} else if (command === 'compare') {
  const createOld = await machineAt(commit)
  const differing = seeds().filter(seed => firstDifference(seed, createOld) !== undefined)
  if (differing.length > 0) console.log(`seed ${differing[0]}: ${firstDifference(differing[0]!, createOld)}`)
  console.log(`${differing.length} of ${seeds().length} seeds differ from ${commit}`, ...differing.slice(0, 20))
  process.exitCode = differing.length === 0 ? 0 : 1
} else throw new Error('usage: main.ts compare [COMMIT] | main.ts record')
