// Runs many schedules of the ledger simulator:
// `npm run sim:ledger -- --schedules 100000 [--seed N] [--voters N] [--churn | --no-churn | --rogue] [--jobs]
// [--data] [--failing] [--stacks] [--broken NAME]`.
// Prints the seed of each schedule with a violation. To replay one exactly, pass `--schedules 1 --seed SEED`.
// If interrupted, reports on the schedules finished so far.
import { setImmediate } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { addTally, type Broken, describeTally, newTally, runSchedule } from './ledger/index.ts'

const { values } = parseArgs({
  allowNegative: true,
  options: {
    schedules: { type: 'string', default: '10000' },
    seed: { type: 'string', default: '1' },
    voters: { type: 'string' },
    broken: { type: 'string' },
    churn: { type: 'boolean' },
    rogue: { type: 'boolean', default: false },
    jobs: { type: 'boolean', default: false },
    stacks: { type: 'boolean', default: false },
    failing: { type: 'boolean', default: false },
    data: { type: 'boolean', default: false },
  },
})
if (values.rogue && values.churn) throw new Error('--rogue schedules have no churn; give only one of the two')
let schedules = Number(values.schedules)
const first = Number(values.seed)
const options = {
  rogue: values.rogue,
  jobs: values.jobs,
  data: values.data,
  failing: values.failing,
  stacks: values.stacks,
  ...(values.churn === undefined ? {} : { churn: values.churn }),
  ...(values.voters === undefined ? {} : { voters: Number(values.voters) }),
  ...(values.broken === undefined ? {} : { broken: values.broken as Broken }),
}
const began = performance.now()
const tally = newTally()
let events = 0
let grants = 0
let isInterrupted = false
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => {
    isInterrupted = true
  })
let violations = 0
for (let index = 0; index < schedules; index++) {
  if (index % 100 === 0) await setImmediate()
  if (isInterrupted) {
    schedules = index
    process.exitCode = 1
    break
  }
  const seed = first + index
  const outcome = runSchedule(seed, options)
  events += outcome.events
  grants += outcome.grants
  addTally(tally, outcome.tally)
  if (outcome.violations.length > 0) {
    process.stdout.write(`VIOLATION in schedule ${index + 1}, seed ${seed}: ${outcome.violations[0]}\n`)
    violations += 1
    process.exitCode = 1
  }
  if ((index + 1) % 1_000 === 0)
    process.stderr.write(
      `${index + 1} of ${schedules}, ${Math.round(((index + 1) / (performance.now() - began)) * 1000)} a second\n`,
    )
}
process.stdout.write(describeTally(tally, schedules))
const checked = `${values.rogue ? 'I1 to I4, I6, I7, I13, S2' : 'I1 to I13, P1'}${values.jobs || values.stacks ? ', J1' : ''}${values.failing ? ', P2' : ''}${values.data ? ', D1' : ''}${values.stacks ? ', K1' : ''}`
const verdict = violations === 0 ? 'no violation' : `${violations} with a violation`
const seconds = (performance.now() - began) / 1000
process.stdout.write(
  `${schedules} schedules (seeds ${first} to ${first + schedules - 1}), ${events} events, ${grants} grants: ${verdict} of ${checked} or of agreement; ${Math.round(schedules / seconds)} schedules a second\n`,
)
