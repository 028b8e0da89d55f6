/**
 * Records which downloader first got each chunk of an image. Downloaders that are not all connected cannot agree on who
 * fetches what, but the seed that they all ask can tell them. Pure; twelve bytes per chunk.
 */
export interface SuperSeeder {
  /** Registers a downloader. */
  join(): Downloader
}

export interface Downloader {
  /** Handles a request, ignoring indexes outside the image. `firstCopy` declines chunks given to another peer. */
  ask(indexes: readonly number[], firstCopy: boolean): SuperSeedAnswer
}

export interface SuperSeedAnswer {
  readonly granted: readonly number[]
  /**
   * The declined chunks. With `firstCopy`, also up to MAX_REPORTED others that went to other peers and are not reported
   * yet.
   */
  readonly given: readonly number[]
}

/** Limit on the unrequested chunks reported per answer: about 50 kB, a twelfth of their size in the index. */
const MAX_REPORTED = 16_384

export function createSuperSeeder(chunks: number): SuperSeeder {
  /** For each chunk, the id of the downloader that got it first. Ids start at 1, and 0 means none. */
  const firstTo = new Uint32Array(chunks)
  const inOrder: number[] = []
  let downloaders = 0
  return {
    join() {
      const self = ++downloaders
      let reported = 0
      return {
        ask(indexes, firstCopy) {
          const granted: number[] = []
          const given: number[] = []
          for (const index of indexes) {
            if (index >= chunks) continue
            if (firstTo[index] === 0) {
              firstTo[index] = self
              inOrder.push(index)
            }
            if (firstCopy && firstTo[index] !== self) given.push(index)
            else granted.push(index)
          }
          for (; firstCopy && reported < inOrder.length && given.length < MAX_REPORTED; reported++)
            if (firstTo[inOrder[reported]!] !== self) given.push(inOrder[reported]!)
          return { granted, given }
        },
      }
    },
  }
}
