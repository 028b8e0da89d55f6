/**
 * To whom a node has first given each chunk of one image. Downloaders that do not all see each other cannot agree on who brings in what;
 * whom they all ask can tell them (docs/decisions/0061). Pure; twelve bytes for each chunk.
 */
export interface Handouts {
  /** One more downloader. */
  join(): Taker
}

export interface Taker {
  /** It asks for these; what the image does not have is passed over. With `firstCopy` it is not granted what another was given. */
  ask(indexes: readonly number[], firstCopy: boolean): Answer
}

export interface Answer {
  readonly granted: readonly number[]
  /** What it was not granted, and with `firstCopy` up to NEWS more that others were given and it has not been told of. */
  readonly given: readonly number[]
}

/** Chunks that one answer tells of unasked: some 50 kB, a twelfth of what they take in the index. */
const NEWS = 16_384

export function createHandouts(chunks: number): Handouts {
  /** The number of the taker, from 1. */
  const firstTo = new Uint32Array(chunks)
  const inOrder: number[] = []
  let takers = 0
  return {
    join() {
      const self = ++takers
      let told = 0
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
          for (; firstCopy && told < inOrder.length && given.length < NEWS; told++)
            if (firstTo[inOrder[told]!] !== self) given.push(inOrder[told]!)
          return { granted, given }
        },
      }
    },
  }
}
