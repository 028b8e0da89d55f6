// Values that must stay out of releases. Text holds a marker in place of each, so that nothing writes one by accident.
import { FleetError } from '../../../protocol/errors.ts'

/** Matches a marker: an index between two NULs. Input with a NUL is refused, so it cannot imitate one. */
export const MARKER: RegExp = /\0\d+\0/g
/** What a project may grow to through variables, `extends` and `include`. */
const MAX_CHARACTERS = 6 * 1024 * 1024

export type Origin = 'dotenv' | 'env_file' | 'shell' | 'file' | 'literal'

export interface Hidden {
  /** The name of its secret. A literal has none until a setting uses it. */
  readonly name: string | undefined
  /** Undefined if only the stack's secrets have the value. */
  readonly value: string | undefined
  readonly origin: Origin
  /** Where the value is defined, such as `FILE:LINE`. */
  readonly place: string
  /** False for what looks like a mere setting. */
  readonly isCredential: boolean
}

export const hasMarker = (text: string): boolean => text.includes('\0')
export const isMarker = (text: string): boolean => /^\0\d+\0$/.test(text)
export const markersIn = (text: string): string[] => text.match(MARKER) ?? []
/** Splits text into its markers and the literal pieces between them. */
export const piecesOf = (text: string): string[] => text.split(/(\0\d+\0)/).filter(piece => piece !== '')

export class Values {
  readonly #all: Hidden[] = []
  #size = 0

  mark(hidden: Hidden): string {
    return `\0${this.#all.push(hidden) - 1}\0`
  }

  of(marker: string): Hidden {
    return this.#all[Number(marker.slice(1, -1))]!
  }

  in(text: string): Hidden[] {
    return markersIn(text).map(marker => this.of(marker))
  }

  /** Replaces each marker with its value, or with nothing if that is unknown. */
  reveal(text: string): string {
    return hasMarker(text) ? text.replaceAll(MARKER, marker => this.of(marker).value ?? '') : text
  }

  /** Marks the literal pieces of a credential, and flags the variables in it as credentials. */
  hide(text: string, place: string): string {
    const hidden = piecesOf(text).map(piece => {
      if (isMarker(piece)) return this.mark({ ...this.of(piece), isCredential: true })
      const isSeparator = piece !== text && !/[\p{L}\p{N}]/u.test(piece)
      return isSeparator
        ? piece
        : this.mark({ name: undefined, value: piece, origin: 'literal', place, isCredential: true })
    })
    return hidden.join('')
  }

  /** Counts work, in characters, so that a small project cannot take long to read. */
  spend(characters: number, place: string): void {
    this.#size += characters
    if (this.#size > MAX_CHARACTERS)
      throw new FleetError(
        'bad-input',
        `${place}: the project is too large with its variables, aliases, extends and includes expanded; use fewer of them`,
      )
  }
}
