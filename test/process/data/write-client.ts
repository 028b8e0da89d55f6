// A client that writes to whichever host answers, and records each write that is acknowledged.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect } from 'vitest'
import { SOON } from '../placement/support.ts'

export interface Store {
  answers(host: number): Promise<boolean>
  /** Resolves to true if the host acknowledges the write. */
  write(host: number, text: string): Promise<boolean>
  read(host: number): Promise<string[]>
}

export function writeClient(hosts: readonly unknown[], store: Store) {
  const acknowledged: string[] = []
  /** The host of each run of answers. A host that answers beside another appears again and again. */
  const turns: number[] = []
  let sent = 0
  const serving = async (): Promise<number[]> =>
    (await Promise.all(hosts.map((_, at) => store.answers(at)))).flatMap((answers, at) => (answers ? at : []))
  return {
    turns,
    acknowledged,
    serving,
    writesOn: store.read,
    /** Writes while `work` runs. */
    async underLoad<T>(work: () => Promise<T>): Promise<T> {
      let isOver = false
      const write = async (host: number): Promise<void> => {
        for (; !isOver; await sleep(20)) {
          const text = `write-${++sent}`
          if (!(await store.write(host, text))) continue
          acknowledged.push(text)
          if (turns.at(-1) !== host) turns.push(host)
        }
      }
      const before = acknowledged.length
      const writers = Promise.all(hosts.map((_, at) => write(at)))
      try {
        await expect.poll(() => acknowledged.length, SOON).toBeGreaterThan(before)
        return await work()
      } finally {
        isOver = true
        await writers
      }
    },
    /** Waits until only this host serves the app, and checks that it has every acknowledged write. */
    async isWholeOn(host: number): Promise<void> {
      await expect.poll(serving, { ...SOON, timeout: 90_000 }).toEqual([host])
      expect(missingFrom(await store.read(host), acknowledged)).toEqual([])
    },
  }
}

export const missingFrom = (stored: readonly string[], writes: readonly string[]): string[] => [
  ...new Set(writes).difference(new Set(stored)),
]
