import { relative } from 'node:path'
import { defineConfig } from 'vitest/config'
import { BaseSequencer, type ProjectConfig, type TestSpecification } from 'vitest/node'
import { CI_FILES, filesOf, PART_NAMES, SLOW_FILES } from './test/parts.ts'
import { failureList } from './test/support/failure-list.ts'

/** Files that need a process each. The others share processes: loading the source takes longer than most tests. */
const ISOLATED = 'test/**/*.isolated.test.ts'

/** Tests of rules that hold in both ledger formats. Each runs a second time with the format of fleetd 0.1 and 0.2. */
const BOTH_FORMATS = [
  'ledger/rules/{apply,departures,readmit,stages}',
  'ledger/{paxos/acceptor,state/newer-values,state/roster-id,voters/recovery,local/reconcile,plans/validate}',
  'replacement/{consent,converge,cut-off,head-start,in-flight,permit,replacement,target,upgrade-path}',
  'host/drift/divergence',
].map(files => `test/rollout/${files}.test.ts`)

const FAILURE_LIST = process.env.FLEETD_TEST_FAILURES

const setupFiles = ['test/support/seed-properties.ts', 'test/support/compare-bytes.ts']

/** Fake timers start at a fixed time, because some timers are aligned to whole seconds of the wall clock. */
const fakeTimers = { now: Date.UTC(2026, 0, 1) }

const SHARED: ProjectConfig = {
  isolate: false,
  setupFiles: [...setupFiles, 'test/support/shared-process.ts'],
  // These tests trust no outside host, and reading the certificates would double the start-up of each child process.
  env: { NODE_EXTRA_CA_CERTS: '' },
}

/**
 * Three fleets keep two cores busy, and more would starve the daemons' timers. The time limits only end a broken run, so
 * they leave room for a slow machine.
 */
const SLOW: ProjectConfig = {
  maxWorkers: 3,
  maxConcurrency: 2,
  setupFiles,
  testTimeout: 300_000,
  hookTimeout: 300_000,
  expect: { poll: { timeout: 90_000 } },
}

/** Defines a vitest project. Projects with different `groupOrder` values run one after another. */
const project = (name: string, groupOrder: number, options: ProjectConfig): { test: ProjectConfig } => ({
  test: {
    name,
    // Tests spend much of their time waiting, so it takes five workers to keep two cores busy.
    maxWorkers: 5,
    sequence: { groupOrder },
    testTimeout: 30_000,
    hookTimeout: 60_000,
    fakeTimers,
    ...options,
  },
})

/** Starts the .long.ts files first, in the order of CI_FILES. The others follow in vitest's default order, by size. */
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
            project('unit', 0, { ...SHARED, include: ['test/**/*.test.ts'], exclude: [...SLOW_FILES, ISOLATED] }),
            project('unit-isolated', 0, { include: [ISOLATED], exclude: [...SLOW_FILES], setupFiles }),
            project('legacy-format', 0, {
              ...SHARED,
              include: BOTH_FORMATS,
              env: { ...SHARED.env, TEST_LEDGER_FORMAT: 'legacy' },
            }),
            ...PART_NAMES.map(part => project(part, 1, { ...SLOW, include: filesOf(part) })),
          ],
        }),
  },
}))
