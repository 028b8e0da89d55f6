import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

/**
 * Waits for `work` while forcing garbage collections, as in a busy daemon. The pauses between them grow, because each
 * collection takes long in a process that has run many tests.
 */
export async function amongCollections<T>(work: Promise<T>): Promise<T> {
  let timer: NodeJS.Timeout
  const collectAfter = (ms: number): void => {
    timer = setTimeout(() => {
      collect()
      collectAfter(4 * ms)
    }, ms)
  }
  collectAfter(20)
  try {
    return await work
  } finally {
    clearTimeout(timer!)
  }
}
