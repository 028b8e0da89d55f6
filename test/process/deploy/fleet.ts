import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { expect } from 'vitest'
import { stringify } from 'yaml'
import type { Daemon, DaemonOptions, Sandbox } from '../../support/daemons.ts'
import { membersAt } from '../../support/http.ts'
import { freePort } from '../../support/ports.ts'
import { eventually } from '../../support/wait.ts'

/** Returns a host's own loopback address. Separate addresses let a release use the same port on every host. */
export const addressOf = (index: number): string => `127.0.0.${index + 1}`

/** Starts hosts n0, n1, ... in group web, and waits until n0 sees them all as alive. */
export async function webFleet(box: Sandbox, count: number, more = (_index: number): Partial<DaemonOptions> => ({})) {
  const ports = await Promise.all(Array.from({ length: count }, freePort))
  const hosts = await box.fleet(count, index => ({
    group: 'web',
    listen: [`${addressOf(index)}:${ports[index]}`],
    ...more(index),
  }))
  await untilAlive(hosts[0]!, count)
  return hosts as [Daemon, ...Daemon[]]
}

export const untilAlive = (through: Daemon, count: number) =>
  eventually(`${count} members`, async () => {
    const members = await membersAt(through)
    return members.filter(({ status }) => status === 'alive').length === count
  })

export function writeFiles(directory: string, files: Record<string, string>): string {
  mkdirSync(directory, { recursive: true })
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), content)
  }
  return directory
}

/**
 * Rollout settings. PATIENT gives a good release enough time on a busy machine. IMPATIENT fails a broken one quickly.
 */
export const PATIENT = { minHealthy: '200ms', deadline: '60s' }
export const IMPATIENT = { minHealthy: '1s', deadline: '2s' }
/** Rollout settings that give a broken release enough time to start its interpreter and print an error. */
export const LONG_ENOUGH_TO_FAIL = { ...IMPATIENT, deadline: '6s' }

/** Writes deploy.yaml into the directory, and runs `fleetctl deploy` on that directory. */
export function deploy(through: Daemon, directory: string, file: object, ...flags: string[]) {
  writeFiles(directory, { 'deploy.yaml': stringify({ source: '.', rollout: PATIENT, ...file }) })
  return through.ctl('deploy', directory, ...flags)
}

export function expectExit(result: { code: number; stdout: string; stderr: string }, code: number): void {
  expect(result.code, result.stdout + result.stderr).toBe(code)
}

export const bodyAt = async (index: number, port: number, path = '/'): Promise<string> =>
  (await (await fetch(`http://${addressOf(index)}:${port}${path}`, { headers: { connection: 'close' } })).text()).trim()

export const httpCheck = (port: number) => ({
  http: `http://\${FLEET_ADDRESS}:${port}/`,
  interval: '500ms',
  timeout: '5s',
  failures: 3,
})
