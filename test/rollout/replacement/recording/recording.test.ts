import { expect, test } from 'vitest'
import { digestOf, readGolden } from './trace.ts'

const golden = readGolden()

test('the replacement machine has the recorded effects on every seed, and the seeds reach all of it', () => {
  const [stages, inputs, effects] = [new Set(), new Set(), new Set()]
  const differing = [...golden].filter(([seed, recorded]) => {
    const digest = digestOf(seed, (machine, _, input, results) => {
      stages.add(machine.view().stage)
      inputs.add(input.type)
      for (const { type } of results) effects.add(type)
    })
    return digest !== recorded
  })
  const advice = 'run `npx tsx test/rollout/replacement/recording/main.ts compare HEAD` to see the first difference'
  expect(
    differing.map(([seed]) => seed),
    advice,
  ).toEqual([])
  expect({ stages: stages.size, inputs: inputs.size, effects: effects.size }).toEqual({
    stages: 19,
    inputs: 34,
    effects: 18,
  })
})
