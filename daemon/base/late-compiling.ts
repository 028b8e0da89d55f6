// Raises the threshold at which V8 optimizes a function, which saves memory in an idle daemon (see
// docs/internals/runtime.md). This module runs before any other is loaded.
import { setFlagsFromString } from 'node:v8'

const FLAG = { name: '--invocation-count-for-turbofan', late: 45_000, usual: 3_000 }

let jobs = 0
const applyFlag = (): void => setFlagsFromString(`${FLAG.name}=${jobs === 0 ? FLAG.late : FLAG.usual}`)
applyFlag()

/**
 * Restores V8's default optimization threshold while `work` runs. This module otherwise raises the threshold for all
 * threads, which would halve the speed of a job in a worker thread.
 */
export async function compilingPromptly<T>(work: () => Promise<T>): Promise<T> {
  jobs += 1
  applyFlag()
  try {
    return await work()
  } finally {
    jobs -= 1
    applyFlag()
  }
}

/** Restores V8's default optimization threshold until the process ends. */
export function keepCompilingPromptly(): void {
  jobs += 1
  applyFlag()
}
