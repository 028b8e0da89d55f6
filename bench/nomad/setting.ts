import { parseArgs } from 'node:util'
import { SETTLE_SECONDS } from '../usage.ts'
import { appCgroup, enter } from './cgroups.ts'
import type { Host } from './hosts.ts'

/** The benchmark parameters, which apply to both fleetd and Nomad. */
export interface Setting {
  readonly hosts: number
  /** The number of hosts that are updated at a time. */
  readonly parallel: number
  readonly checkIntervalSeconds: number
  readonly minHealthySeconds: number
  /** The delay between starting the last agent and measuring idle usage. */
  readonly settleSeconds: number
  /** The length of the idle measurement. */
  readonly windowSeconds: number
}

export interface Contender {
  readonly name: string
  readonly hosts: readonly Host[]
  readonly server?: Host
  /** Runs the contender's own deploy command, which returns once every host is healthy. */
  deploy(version: string): Promise<void>
  /** The URL of each host's app. */
  urls(): Promise<string[]>
}

/** Parses the flags into one Setting for each fleet size in `--hosts`. */
export function parseSettings(args: string[]): Setting[] {
  const { values } = parseArgs({
    args,
    options: {
      hosts: { type: 'string', default: '3,10' },
      interval: { type: 'string', default: '1' },
      'min-healthy': { type: 'string', default: '2' },
      settle: { type: 'string', default: `${SETTLE_SECONDS}` },
      window: { type: 'string', default: '60' },
    },
  })
  return values.hosts.split(',').map(text => {
    const hosts = positive('hosts', text)
    return {
      hosts,
      parallel: Math.ceil(hosts / 4),
      checkIntervalSeconds: positive('interval', values.interval),
      minHealthySeconds: positive('min-healthy', values['min-healthy']),
      settleSeconds: positive('settle', values.settle),
      windowSeconds: positive('window', values.window),
    }
  })
}

function positive(flag: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`--${flag} takes a positive whole number, not "${text}"`)
  return Number(text)
}

/** The app: a web server that answers with its version. */
export const programOf = (version: string): string => `
const server = require('node:http').createServer((request, response) => response.end(${JSON.stringify(version)}))
server.listen(Number(process.env.PORT), process.env.HOST)
process.on('SIGTERM', () => process.exit(0))
`

export const appCommand = (cgroups: string, file: string): string[] => [
  '/bin/sh',
  '-c',
  `${enter(appCgroup(cgroups))} && exec node ${file}`,
]
