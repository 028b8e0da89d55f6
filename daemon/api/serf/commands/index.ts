// The commands of Serf's RPC protocol, version 1 (Serf's docs/agent/rpc), keyed by their wire names. Each command has a
// schema for its body and a handler. A handler can access only the calling client and the backend.
import type { Command } from './command.ts'
import { EVENT_COMMANDS } from './events.ts'
import { FLEET_COMMANDS } from './fleet.ts'
import { QUERY_COMMANDS } from './queries.ts'
import { SESSION_COMMANDS } from './session.ts'

export type { Command, Reply } from './command.ts'

export const COMMANDS: ReadonlyMap<string, Command> = new Map(
  Object.entries({ ...SESSION_COMMANDS, ...FLEET_COMMANDS, ...EVENT_COMMANDS, ...QUERY_COMMANDS }),
)
