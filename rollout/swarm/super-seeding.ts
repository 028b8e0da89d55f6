/**
 * Records which downloader first got each chunk of an image. Downloaders that are not connected to each other cannot
 * agree on who fetches what, so their common seed tells them which chunks it has already sent. Pure; uses twelve bytes
 * of memory per chunk.
 */
export interface SuperSeeder {
  /** Registers a downloader. */
  join(): Downloader
}

export interface Downloader {
  /** Handles a request, ignoring invalid indexes. With `firstCopy`, declines chunks already sent to another peer. */
  ask(indexes: readonly number[], firstCopy: boolean): SuperSeedAnswer
}

export interface SuperSeedAnswer {
  readonly granted: readonly number[]
  /**
   * The requested chunks that were declined because another peer already got them. With `firstCopy`, the list also has
   * up to MAX_REPORTED unrequested chunks that other peers got. Each of those is reported to a downloader only once.
   */
  readonly given: readonly number[]
}

/**
 * An answer can also list chunks that the downloader did not request but that other peers were sent. This caps that
 * list at about 50 kB, a twelfth of the size of those chunks' entries in the image's index.
 */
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
