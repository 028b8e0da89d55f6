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
