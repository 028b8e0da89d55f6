import { defineConfig } from 'vitest/config'

const testsIn = (...folders: string[]): string[] => folders.map(folder => `test/${folder}/**/*.test.ts`)

/** State machines, codecs and simulations. They wait for no process, socket or clock. */
const PURE = testsIn('protocol', 'membership', 'rollout', 'sim', 'fuzz')
/** Fleets of real daemons. */
const PROCESS = testsIn('process', 'netns', 'compat')

/** Projects run one after the other, so that a busy simulation never starves a test that has timeouts. */
const project = (name: string, groupOrder: number, maxWorkers: number, include: string[], exclude: string[] = []) => ({
  test: { name, include, exclude, maxWorkers, sequence: { groupOrder }, testTimeout: 30_000, hookTimeout: 60_000 },
})

export default defineConfig({
  test: {
    projects:
      process.env.LONG_TESTS === undefined
        ? [
            project('pure', 0, 2, PURE),
            project('unit', 1, 2, ['test/**/*.test.ts'], [...PURE, ...PROCESS]),
            project('process', 2, 2, PROCESS),
          ]
        : [project('long', 0, 1, ['test/**/*.long.ts'])],
  },
})
