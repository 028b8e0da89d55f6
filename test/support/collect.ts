import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void

/** Waits for `work` while forcing frequent garbage collections, as in a busy daemon. */
export async function amongCollections<T>(work: Promise<T>): Promise<T> {
  const timer = setInterval(collect, 20)
  try {
    return await work
  } finally {
    clearInterval(timer)
  }
}
