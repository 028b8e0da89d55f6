import { readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'

export type Damage = (path: string) => void

/** The ways in which tests damage a file. */
export const DAMAGES = {
  deleted: path => rmSync(path),
  emptied: path => truncateSync(path, 0),
  'cut short': path => truncateSync(path, Math.floor(statSync(path).size / 2)),
  'changed in one byte'(path) {
    const content = readFileSync(path)
    if (content.length > 0) content[Math.floor(content.length / 2)]! ^= 1
    writeFileSync(path, content)
  },
} satisfies Record<string, Damage>
