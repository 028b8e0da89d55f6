// Matches the patterns that RE2 rejects, using JavaScript's regex engine in a child process. A process is needed
// because V8 can take exponential time even to compile a pattern, and neither a script timeout nor terminating a thread
// can interrupt the compilation.
import pLimit from 'p-limit'
import { FleetError } from '../errors.ts'

/**
 * The time limit for matching one pattern. It counts CPU time, so that load on the machine causes no extra timeouts. An
 * ordinary pattern needs milliseconds for any fleet.
 */
const CPU_LIMIT_MS = 1_000

/**
 * The script that the child process runs. The child enforces its own CPU limit, so that it exits even if its parent has
 * been killed.
 */
const SCRIPT = `
const { Worker } = require('node:worker_threads')
const workerData = JSON.parse(require('node:fs').readFileSync(0, 'utf8'))
const match = "const { workerData: { pattern, values }, parentPort } = require('node:worker_threads');" +
  "const expression = new RegExp('^(?:' + pattern + ')$');" +
  "parentPort.postMessage(values.filter(value => expression.test(value)))"
new Worker(match, { eval: true, workerData }).on('message', matched => process.stdout.write(JSON.stringify(matched)))
const start = process.cpuUsage()
setInterval(() => {
  const { user, system } = process.cpuUsage(start)
  if (user + system > ${CPU_LIMIT_MS * 1_000}) process.kill(process.pid, 'SIGKILL')
}, 50).unref()
`

const oneAtATime = pLimit(1)

/** Returns the values that fully match `pattern`. Throws `bad-input` if matching takes too long. */
export const matchByBacktracking = (
  pattern: string,
  values: readonly string[],
  signal?: AbortSignal,
): Promise<string[]> => oneAtATime(() => matchInProcess(pattern, values, signal))

function matchInProcess(pattern: string, values: readonly string[], signal?: AbortSignal): Promise<string[]> {
  signal?.throwIfAborted()
  const { execFile } = process.getBuiltinModule('node:child_process')
  const env = { ...process.env, NODE_OPTIONS: '' }
  const options = { env, signal, killSignal: 'SIGKILL', maxBuffer: Number.POSITIVE_INFINITY } as const
  return new Promise((resolve, reject) => {
    const child = execFile(process.execPath, ['-e', SCRIPT], options, (error, output) => {
      if (signal?.aborted === true) reject(signal.reason)
      else if (error === null) resolve(JSON.parse(output) as string[])
      else reject(failureOf(pattern, error))
    })
    child.stdin?.on('error', () => undefined).end(JSON.stringify({ pattern, values }))
  })
}

function failureOf(pattern: string, cause: Error & { readonly code?: unknown }): FleetError {
  const subject = `the pattern ${JSON.stringify(pattern)}`
  const remedy = 'write the pattern in RE2 syntax, without look-around, back-references or large repeat counts'
  // A code such as ENOMEM means that the process did not start.
  return typeof cause.code === 'string'
    ? new FleetError('internal', `cannot start a process to match ${subject}: ${cause.code}; ${remedy}`, { cause })
    : new FleetError('bad-input', `${subject} takes too long to match; ${remedy}`, { cause })
}
