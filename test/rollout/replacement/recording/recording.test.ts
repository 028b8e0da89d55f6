import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, test } from 'vitest'
import { STAGES } from '../../../../rollout/replacement/transitions.ts'
import { digestOf, readGolden } from './trace.ts'

const WITHOUT_PERMIT = ['idle', 'awaiting-health', 'installing', 'removing', 'staging', 'readying', 'asking']

const differing: number[] = []
const seen = { stages: new Set(), inputs: new Set(), effects: new Set(), arrows: new Set<string>() }

beforeAll(() => {
  let last: { machine: unknown; stage: string } | undefined
  const reach = (stage: string): void => {
    if (last!.stage !== stage) seen.arrows.add(`${last!.stage} --> ${stage}`)
    last!.stage = stage
    seen.stages.add(stage)
  }
  // One step may pass through several stages, and the view shows only the last.
  const rows = { ...STAGES }
  for (const [at, row] of Object.entries(rows)) {
    const enter = (m, stage) => {
      reach(at)
      return row.enter?.(m, stage)
    }
    STAGES[at] = { ...row, enter }
  }
  try {
    for (const [seed, recorded] of readGolden()) {
      const digest = digestOf(seed, (machine, _, input, effects) => {
        const { stage } = machine.view()
        if (last?.machine !== machine) last = { machine, stage }
        reach(stage)
        seen.inputs.add(input.type)
        for (const { type } of effects) seen.effects.add(type)
      })
      if (digest !== recorded) differing.push(seed)
    }
  } finally {
    Object.assign(STAGES, rows)
  }
}, 120_000)

test('the replacement machine has the recorded effects on every seed', () => {
  const advice = 'run `npx tsx test/rollout/replacement/recording/main.ts compare HEAD` to see the first difference'
  expect(differing, advice).toEqual([])
})

test('the recording reaches every stage, input and effect', () => {
  expect([...seen.stages].sort()).toEqual(Object.keys(STAGES).sort())
  expect({ inputs: seen.inputs.size, effects: seen.effects.size }).toEqual({ inputs: 34, effects: 18 })
})

test("the docs' diagram has the transitions that the machine makes, except those that it says it leaves out", () => {
  const page = readFileSync(join(import.meta.dirname, '../../../../docs/internals/replacement.md'), 'utf8')
  const drawn = page.match(/\w+ --> \w+/g)!.map(arrow => arrow.replaceAll('_', '-'))
  const isLeftOut = ([from, to]: string[]): boolean =>
    from === 'resuming' || to === 'releasing' || (WITHOUT_PERMIT.includes(from!) && WITHOUT_PERMIT.includes(to!))
  expect(drawn.filter(arrow => !seen.arrows.has(arrow))).toEqual([])
  expect([...seen.arrows].filter(arrow => !drawn.includes(arrow) && !isLeftOut(arrow.split(' --> ')))).toEqual([])
})
