// What the daemon and its copying process tell each other, as lines of JSON.

/** Maps each name in the copy to a path of this host, or to a directory of more names. A missing path is left out. */
export interface Roots {
  readonly [name: string]: string | Roots
}

export interface Destination {
  readonly path: string
  /** The free space that the copy must leave. */
  readonly reserveBytes: number
  /** The prefix for a command that sets the setuid or setgid bit, which the daemon's sandbox may forbid. */
  readonly unconfined: readonly string[]
}

export type CopyJob =
  /** `memory` is a file in which the process notes what it has copied. `notes` gets what restic will not restore. */
  | {
      readonly type: 'mirror'
      readonly roots: Roots
      readonly to: Destination
      readonly memory?: string
      readonly notes?: string
    }
  /** These two talk through descriptor 3. */
  | { readonly type: 'send'; readonly roots: Roots }
  | { readonly type: 'receive'; readonly to: Destination }
  /** Completes a tree that restic or tar has unpacked. One that is not trusted keeps no setuid or setgid file. */
  | { readonly type: 'finish'; readonly path: string; readonly notes: string; readonly isTrusted: boolean }

/** Asks for one pass. `stillSince` is the time by which the app was paused or stopped. */
export interface PassRequest {
  readonly stillSince: number | null
  /** Whether the copy must be on disk when the pass ends. */
  readonly isDurable?: true
}

export interface PassResult {
  readonly files: number
  /** The size of all files, without their holes. */
  readonly bytes: number
  /** The size of those that had to be read. */
  readonly changedBytes: number
  /** An entry that changed under the pass. */
  readonly changing: string | null
}

export type CopyReport =
  | { readonly type: 'progress'; readonly bytes: number }
  | { readonly type: 'done'; readonly result: PassResult }
  | { readonly type: 'failed'; readonly code: string; readonly message: string }
