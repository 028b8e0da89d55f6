// Times a rolling update of 50 daemons, five at a time, while a client sends requests to all hosts. Compares the
// duration with the theoretical minimum and with an Ansible playbook that uses `serial`. Also simulates rollouts to
// 1,000 and 4,096 nodes.
// `npm run bench -- rollout [--count 50 --budget 5 --min-healthy 30 --only fleetd]`
import { spawnSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { sandbox } from '../test/support/daemons.ts'
import { report } from './report.ts'
import { rollByAnsible } from './rollout/ansible.ts'
import { rollByFleetd } from './rollout/fleet.ts'
import { figuresOf, type Setting } from './rollout/setting.ts'
import { simulate } from './rollout/simulated.ts'

/** The maximum ratio of the rollout's duration to its theoretical minimum. */
const TARGET = 1.2

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '50' },
    budget: { type: 'string', default: '5' },
    /** The minimum healthy period, in seconds. The default is the same as in `fleetctl rollout start`. */
    'min-healthy': { type: 'string', default: '30' },
    /** Runs only one variant: fleetd, ansible, simulated or largest. */
    only: { type: 'string' },
  },
})
const setting: Setting = {
  count: Number(values.count),
  budget: Number(values.budget),
  minHealthy: Number(values['min-healthy']) * 1_000,
}
const wanted = (name: string): boolean => values.only === undefined || values.only === name

if (wanted('fleetd')) {
  const box = await sandbox()
  try {
    report('rollout-fleetd', figuresOf(setting, await rollByFleetd(box, setting), TARGET))
  } finally {
    await box.close()
  }
}
if (wanted('ansible')) {
  if (spawnSync('which', ['ansible-playbook']).status !== 0)
    process.stdout.write('bench:rollout: the comparison is skipped, since ansible-playbook is not installed\n')
  else {
    const dir = mkdtempSync(join(tmpdir(), 'fleetd-bench-'))
    try {
      report('rollout-ansible', figuresOf(setting, await rollByAnsible(dir, setting)))
    } finally {
      rmSync(dir, { recursive: true, force: true })
    }
  }
}
// The budgets are 5% of 1,000 hosts and 25% of 4,096 hosts, which is the maximum size of a plan.
if (wanted('simulated')) report('rollout-simulated', simulate({ ...setting, count: 1_000, budget: 50 }, TARGET))
if (wanted('largest')) report('rollout-largest', simulate({ ...setting, count: 4_096, budget: 1_024 }, TARGET))
