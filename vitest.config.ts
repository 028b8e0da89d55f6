import { relative } from 'node:path'
import { defineConfig } from 'vitest/config'
import { BaseSequencer, type ProjectConfig, type TestSpecification } from 'vitest/node'
import { CI_FILES, filesOf, ISOLATED_FILES, PART_NAMES, SLOW_FILES } from './test/parts.ts'
import { failureList } from './test/support/failure-list.ts'

/** State machines, codecs and simulations, which can share a module cache. The image store uses the disk. */
const PURE = ['protocol', 'membership', 'rollout/!(images)', 'sim'].map(folder => `test/${folder}/**/*.test.ts`)

/** The rules that hold in both formats of the ledger. These files run a second time, on that of 0.1 and 0.2. */
const BOTH_FORMATS = [
  'ledger/{acceptor,apply,departures,newer-values,readmit,recovery,seat,stages,local/reconcile,plans/validate}',
  'replacement/{consent,converge,cut-off,head-start,in-flight,permit,replacement,target,upgrade-path}',
  'host/drift/divergence',
].map(files => `test/rollout/${files}.test.ts`)

const FAILURE_LIST = process.env.FLEETD_TEST_FAILURES

const setupFiles = ['test/support/seed-properties.ts']

/** Fake time starts at a fixed moment, since some timers are aligned with the seconds of the clock. */
const fakeTimers = { now: Date.UTC(2026, 0, 1) }

const SLOW: ProjectConfig = { testTimeout: 90_000, hookTimeout: 120_000 }

/** Groups run one after the other, so that a busy simulation never starves a test that has timeouts. */
const project = (name: string, groupOrder: number, options: ProjectConfig): { test: ProjectConfig } => ({
  test: {
    name,
    // All but the pure tests wait for much of their time, so it takes three to keep two cores busy.
    maxWorkers: 3,
    sequence: { groupOrder },
    testTimeout: 30_000,
    hookTimeout: 60_000,
    fakeTimers,
    ...options,
  },
})

/** Starts the long files in the order of CI_FILES, and then the others by size, as vitest does. */
class LongFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number =>
      moduleId.endsWith('.long.ts') ? CI_FILES.indexOf(relative(this.ctx.config.root, moduleId)) : CI_FILES.length
    return (await super.sort(files)).sort((a, b) => rank(a) - rank(b))
  }
}

export default defineConfig(({ mode }) => ({
  test: {
    ...(FAILURE_LIST === undefined ? {} : { reporters: ['default', failureList(FAILURE_LIST)] }),
    ...(mode === 'ci'
      ? { sequence: { sequencer: LongFirst }, projects: [project('ci', 0, { ...SLOW, include: [...CI_FILES] })] }
      : {
          projects: [
            project('pure', 0, { include: PURE, maxWorkers: 2, isolate: false, setupFiles, testTimeout: 120_000 }),
            project('pure-legacy', 0, {
              include: BOTH_FORMATS,
              maxWorkers: 2,
              isolate: false,
              setupFiles,
              env: { TEST_LEDGER_FORMAT: 'legacy' },
            }),
            project('unit', 1, {
              include: ['test/**/*.test.ts'],
              exclude: [...PURE, ...SLOW_FILES, ...ISOLATED_FILES],
              isolate: false,
              setupFiles,
            }),
            project('unit-isolated', 1, {
              include: [...ISOLATED_FILES],
              exclude: [...PURE, ...SLOW_FILES],
              setupFiles,
            }),
            ...PART_NAMES.map(part => project(part, 2, { ...SLOW, include: filesOf(part) })),
          ],
        }),
  },
}))
