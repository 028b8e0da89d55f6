import { ALL_KEYS, type KeyName, type SerfKey } from './keys.ts'

const row = ([key, { flag, effect, ignored }]: readonly [KeyName, SerfKey]): string =>
  `  ${flag === undefined ? key : `-${flag}, ${key}`}\n      ${effect ?? ignored}`

/** The output of `fleetd agent -help`. */
export const agentHelp = (): string => `\
Usage: fleetd agent [SERF-FLAGS] [-- FLEETD-FLAGS]

Run fleetd with the flags and JSON files of "serf agent". fleetd's own flags, variables and files override them.
The first start needs --init, or --join with an invite: fleetd does not gossip with Serf agents.

Flags and keys:
  -config-file, -config-dir
      Reads a JSON file, or the .json files of a directory, merged as in Serf; SIGHUP reads them again (repeatable)
${ALL_KEYS.filter(([, { ignored }]) => ignored === undefined)
  .map(row)
  .join('\n')}

Accepted and ignored:
${ALL_KEYS.filter(([, { ignored }]) => ignored !== undefined)
  .map(row)
  .join('\n')}

Examples:
  fleetd agent -config-dir /etc/serf -- --check-config
  fleetd agent -node web-1 -tag role=web -- --join fleet1.hKRp...
`
