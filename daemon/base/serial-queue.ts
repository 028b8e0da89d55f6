/**
 * Runs tasks one after another, in the order in which they were given. A task that rejects does not hold up the next.
 */
export type SerialQueue = <T>(task: () => Promise<T>) => Promise<T>

export function createSerialQueue(): SerialQueue {
  let last: Promise<unknown> = Promise.resolve()
  return task => {
    const result = last.then(task)
    last = result.catch(() => undefined) // the task's caller gets the error
    return result
  }
}

const queues = new Map<string, Promise<unknown>>()

/** Runs `work` after all earlier work with the same key, such as a path, anywhere in this process. */
export function exclusively<T>(key: string, work: () => Promise<T>): Promise<T> {
  const result = (queues.get(key) ?? Promise.resolve()).then(work)
  const ended: Promise<unknown> = result
    .catch(() => undefined)
    .then(() => queues.get(key) === ended && queues.delete(key))
  queues.set(key, ended)
  return result
}
