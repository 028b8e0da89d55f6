/** Tells the page what its reader may see. The page imports this file. */
export const ACCESS_PATH = '/access.json'
export interface AccessView {
  /** Why something is withheld, and how to see it. Null if nothing is. */
  readonly restriction: string | null
}
