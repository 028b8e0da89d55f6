/** The endpoint that tells the web page what the user may see. This file is also bundled into the page. */
export const ACCESS_PATH = '/access.json'
export interface AccessView {
  /** Explains why details are hidden from this user and how to get access. Null if the user has full access. */
  readonly restriction: string | null
}
