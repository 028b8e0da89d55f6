// Runs the slow tests: `npm run test:slow -- [PART]... [vitest flags]`.
import { spawnSync } from 'node:child_process'
import { PART_NAMES } from './parts.ts'

const args = process.argv.slice(2)
const firstFlag = args.findIndex(arg => arg.startsWith('-'))
const parts = args.splice(0, firstFlag === -1 ? args.length : firstFlag)

const unknown = parts.find(part => !PART_NAMES.includes(part))
if (unknown !== undefined) {
  console.error(`the slow tests have no part "${unknown}"; choose from ${PART_NAMES.join(', ')}`)
  process.exit(2)
}
const projects = (parts.length === 0 ? PART_NAMES : parts).map(part => `--project=${part}`)
const env = { ...process.env, FLEETD_TEST_FULL: '1' }
process.exit(spawnSync('npx', ['vitest', 'run', ...projects, ...args], { stdio: 'inherit', env }).status ?? 1)
