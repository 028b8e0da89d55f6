// Starts a program as a daemon does, and exits while the program runs. Arguments: directory, cwd and script.
import { pino } from 'pino'
import { createProgram } from '../../../../../daemon/host/drivers/process/program.ts'
import { seededRandom } from '../../../../../protocol/index.ts'

const [directory, cwd, script] = process.argv.slice(2) as [string, string, string]
const program = createProgram({ directory, random: seededRandom(2), now: Date.now, log: pino(), onChange() {} })
await program.start({ cwd, stopTimeout: 500, invocation: async () => ({ command: ['sh', '-c', script], env: {} }) })
await program.release()
