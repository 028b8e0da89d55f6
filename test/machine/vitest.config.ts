import { resolve } from 'node:path'
import { defineConfig } from 'vitest/config'

const LIMIT_MS = 30 * 60_000

/** One file at a time: an emulated machine that shares its core is suspected by its peers. */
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
