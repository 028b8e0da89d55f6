import { resolve } from 'node:path'
import { defineConfig } from 'vitest/config'

const LIMIT_MS = 30 * 60_000

/** Runs one test file at a time, because a VM that shares a CPU core is so slow that its peers mark it as suspect. */
export default defineConfig({
  test: {
    root: resolve(import.meta.dirname, '../..'),
    include: ['test/machine/**/*.vm.ts'],
    fileParallelism: false,
    reporters: ['verbose'],
    testTimeout: LIMIT_MS,
    hookTimeout: LIMIT_MS,
  },
})
