import { chmodSync, mkdirSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { processInfo } from '../../../daemon/host/drivers/process/process-table.ts'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { deploy, writeFiles } from '../deploy/fleet.ts'
import { SOON } from './support.ts'

/** Like a database, it creates its files if it finds none. They say where that was. Only the script names FLEET_DATA. */
const SCRIPT = `
[ -e "$FLEET_DATA/rows" ] || echo "$FLEET_GROUP data from $FLEET_NODE_NAME" > "$FLEET_DATA/rows"
echo "$FLEET_NODE_NAME: $(cat "$FLEET_DATA/rows")" > "$STARTS/$$"
exec sleep 3600
`

export function testDatabase(box: Sandbox, name: string) {
  const directory = writeFiles(join(box.dir, 'apps', name), { 'start.sh': SCRIPT })
  const starts = join(box.dir, `${name}.starts`)
  mkdirSync(starts)
  chmodSync(starts, 0o777)
  const read = (pids: string[]): string[] => pids.map(pid => readFileSync(join(starts, pid), 'utf8').trim()).sort()
  const pids = (): string[] => readdirSync(starts).filter(pid => processInfo(Number(pid))?.hasEnded === false)
  const run = { command: 'exec sh -e start.sh', env: { STARTS: starts } }
  return {
    deploy: (through: Daemon, more: object, ...flags: string[]) =>
      deploy(through, directory, { name, group: 'web', run, ...more }, ...flags),
    /** Waits until exactly these instances run. Each is given as `HOST: GROUP data from HOST`. */
    runsAs: (...instances: string[]) => expect.poll(() => read(pids()), SOON).toEqual(instances),
    /** Lists the distinct instances that have ever started. */
    everStarted: (): string[] => [...new Set(read(readdirSync(starts)))],
    /** Kills the app's processes, as a power cut would. */
    kill(): void {
      for (const pid of pids()) process.kill(Number(pid), 'SIGKILL')
    },
  }
}
