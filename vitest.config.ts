import { defineConfig } from 'vitest/config'
import type { ProjectConfig } from 'vitest/node'

const testsIn = (...folders: string[]): string[] => folders.map(folder => `test/${folder}/**/*.test.ts`)

/** State machines, codecs and simulations, which can share a module cache. The image store uses the disk. */
const PURE = testsIn('protocol', 'membership', 'rollout/!(images)', 'sim')
/** Fleets of real daemons. */
const PROCESS = testsIn('process', 'netns', 'compat')

const setupFiles = ['test/support/seed-properties.ts']

/** Projects run one after the other, so that a busy simulation never starves a test that has timeouts. */
const project = (name: string, groupOrder: number, options: ProjectConfig): { test: ProjectConfig } => ({
  test: { name, maxWorkers: 2, sequence: { groupOrder }, testTimeout: 30_000, hookTimeout: 60_000, ...options },
})

export default defineConfig({
  test: {
    projects:
      process.env.LONG_TESTS === undefined
        ? [
            project('pure', 0, { include: PURE, isolate: false, setupFiles }),
            project('unit', 1, { include: ['test/**/*.test.ts'], exclude: [...PURE, ...PROCESS], setupFiles }),
            project('process', 2, { include: PROCESS }),
          ]
        : [project('long', 0, { include: ['test/**/*.long.ts'], maxWorkers: 1 })],
  },
})
