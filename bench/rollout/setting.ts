import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Figure } from '../report.ts'

export interface Setting {
  readonly count: number
  /** The maximum number of hosts that may be down at once (K). */
  readonly budget: number
  /** How long each updated host must stay healthy, in milliseconds. */
  readonly minHealthy: number
}

/** A rollout's timings, and the request failures that the client saw during it. */
export interface Rolled {
  /** The total run time of the rollout command. */
  readonly seconds: number
  /** The mean time from a host leaving service until it is healthy again, in seconds. */
  readonly disrupt: number
  /** The peak number of hosts that were out of service or still in their minimum healthy period. */
  readonly atOnce: number
  readonly asked: number
  readonly failed: number
  readonly failedTwice: number
}

/** The web server that both fleetd and Ansible deploy. On SIGTERM, it finishes its open requests and exits. */
const SERVER = `
const server = require('node:http').createServer((request, response) => response.end(VERSION))
server.listen(Number(process.env.PORT), '127.0.0.1')
process.on('SIGTERM', () => server.close(() => process.exit(0)))
`

export const writeVersion = (dir: string, version: string): void =>
  writeFileSync(join(dir, 'server.js'), `const VERSION = ${JSON.stringify(version)}\n${SERVER}`)

/** Returns the minimum rollout time in seconds: batches * (downtime per batch + minHealthy). */
export const boundOf = ({ count, budget, minHealthy }: Setting, disrupt: number): number =>
  Math.ceil(count / budget) * (disrupt + minHealthy / 1_000)

export function figuresOf(setting: Setting, rolled: Rolled, target?: number): Figure[] {
  const { count, budget, minHealthy } = setting
  const bound = boundOf(setting, rolled.disrupt)
  const ratio = rolled.seconds / bound
  return [
    {
      what: `${count} hosts, ${budget} at a time, each healthy for ${minHealthy / 1_000} s`,
      value: rolled.seconds,
      unit: 's',
    },
    { what: 'a host is down for, mean', value: rolled.disrupt, unit: 's' },
    { what: 'bound: ceil(N/K) * (down + healthy)', value: bound, unit: 's' },
    {
      what: 'time / bound',
      value: ratio,
      unit: 'x',
      ...(target === undefined ? {} : { target: `at most ${target}`, held: ratio <= target }),
    },
    {
      what: 'most hosts down at once',
      value: rolled.atOnce,
      unit: '',
      target: `at most ${budget}`,
      held: rolled.atOnce <= budget,
    },
    { what: 'client requests', value: rolled.asked, unit: '' },
    { what: 'requests that needed a retry', value: rolled.failed, unit: '' },
    { what: 'requests that failed after a retry', value: rolled.failedTwice, unit: '' },
  ]
}

export const mean = (values: readonly number[]): number =>
  values.reduce((sum, value) => sum + value, 0) / Math.max(1, values.length)
