import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { seededRandom } from '../../../../protocol/index.ts'
import {
  AGENT,
  APP,
  createReplacement,
  IN_PLACE,
  type Replacement,
  SURGE,
  systemStrategy,
} from '../../../../rollout/index.ts'
import { answerTo } from './answers.ts'
import { EVENTS } from './events.ts'
import { type CreateMachine, Host } from './host.ts'

export const GOLDEN_FILE = join(import.meta.dirname, 'effects.txt')

/** Returns the recorded digest of each seed. The seeds above 100 were chosen because they reach rare branches. */
export function readGolden(): Map<number, string> {
  const entries = readFileSync(GOLDEN_FILE, 'utf8').trim().split(/\s+/)
  return new Map(entries.map(entry => [Number.parseInt(entry, 10), entry.split(':')[1]!]))
}

const STRATEGIES = { configured: IN_PLACE, app: APP, agent: AGENT, surge: SURGE }

export const createCurrent: CreateMachine = (kind, system, init) =>
  createReplacement({
    ...init,
    random: seededRandom(init.seed),
    strategy: system ? systemStrategy(system) : STRATEGIES[kind],
  })

type Step = Replacement['step']
export type Observer = (machine: Replacement, ...step: [...Parameters<Step>, ReturnType<Step>]) => void

/** Plays a seed, and shows each step of the machine to `observe`. */
export function play(seed: number, observe: Observer, create: CreateMachine = createCurrent): void {
  const observed: CreateMachine = (...setup) => {
    const machine = create(...setup)
    const step: Step = (now, input) => {
      const effects = machine.step(now, input)
      observe(machine, now, input, effects)
      return effects
    }
    return { step, view: machine.view }
  }
  new Host(seed, observed, { answerTo, events: EVENTS }).run()
}

const WORDING = new Set(['reason', 'failure'])

/** Serializes a value without its wording, and whatever the order of its keys. */
function canonical(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value)
  let text = '{'
  for (const key of Object.keys(value).sort()) {
    const field = value[key]
    text += `${key}:${WORDING.has(key) && typeof field === 'string' ? 'text' : canonical(field)},`
  }
  return `${text}}`
}

/** Returns a digest of all that the machine does in a run. Sentences and the names of stages are left out. */
export function digestOf(seed: number, observe?: Observer): string {
  let trace = ''
  let state: string | undefined
  const record: Observer = (machine, now, input, effects) => {
    observe?.(machine, now, input, effects)
    const { current, wanted, token, needsNoPermit, isInDoubt, isRebooting, awaitsContact, awaitsPreDeploy } =
      machine.view()
    const view = [current, wanted, token, needsNoPermit, isInDoubt, isRebooting, awaitsContact, awaitsPreDeploy]
    trace += `\n${now} ${input.type} ${view.join()}`
    for (const effect of effects) {
      if (effect.type !== 'state' || effect.state !== state) trace += canonical(effect)
      if (effect.type === 'state') state = effect.state
    }
  }
  play(seed, record)
  return createHash('sha256').update(trace).digest('hex').slice(0, 6)
}
