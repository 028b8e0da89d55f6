import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import type { Daemon, Sandbox } from '../../support/daemons.ts'
import { PATIENT, writeFiles } from '../deploy/fleet.ts'

export const NOBODY = '65534:65534'
/** The user `daemon`, which stands in for a database's account. */
export const DAEMON = '1:1'
export const OWN_USER = /^(5\d{4}):\1$/

/** A command that appends its uid and gid to a file in the app's data directory. */
export const recordUser = (file: string): string => `echo "$(id -u):$(id -g)" >> "$FLEET_DATA/${file}"`

/** Lists the users that `recordUser` has recorded, oldest first. By default, those of the app's program. */
export const usersOf = (host: Daemon, app: string, file = 'starts'): string[] =>
  readFileSync(join(host.dir, 'data', app, file), 'utf8')
    .trimEnd()
    .split('\n')

let releases = 0

/** Writes a new release of an app whose program records its user, and returns the arguments that deploy it. */
export function deployOf(box: Sandbox, name: string, run: object = {}, more: object = {}): string[] {
  const command = `${recordUser('starts')} && exec sleep 3600`
  const checks = [{ exec: 'test -s "$FLEET_DATA/starts"', interval: '500ms' }]
  const file = { name, group: 'web', source: '.', run: { command, checks, ...run }, rollout: PATIENT, ...more }
  const directory = writeFiles(join(box.dir, name), { 'deploy.yaml': stringify(file) })
  return ['deploy', directory, '--version', `v${++releases}`]
}
