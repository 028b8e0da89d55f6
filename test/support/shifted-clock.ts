import { renameSync, writeFileSync } from 'node:fs'
import { pathToFileURL } from 'node:url'

/** Makes a clock for daemons that start `within` it. `shift` sets its lead on this machine's clock, and stores it in `file`. */
export function shiftedClock(file: string) {
  const shift = (ms: number): void => {
    writeFileSync(`${file}.new`, `${ms}`)
    renameSync(`${file}.new`, file)
  }
  shift(0)
  writeFileSync(
    `${file}.mjs`,
    `import { readFileSync } from 'node:fs'
     const { now } = Date
     Date.now = () => now() + Number(readFileSync(${JSON.stringify(file)}, 'utf8'))`,
  )
  return { shift, within: ['env', `NODE_OPTIONS=--import=${pathToFileURL(`${file}.mjs`)}`] }
}
