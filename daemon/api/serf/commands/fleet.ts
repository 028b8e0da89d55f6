import * as z from 'zod'
import { FleetError } from '../../../../protocol/index.ts'
import { flag, text, textMap, texts } from '../codec.ts'
import { filterOf, recordsOf } from '../members.ts'
import { bare, type Command, type Commands, command } from './command.ts'

const NO_COORDINATE = { Coord: { Vec: null, Error: 0, Adjustment: 0, Height: 0 }, Ok: false }

const NO_KEYS = { Messages: {}, Keys: {}, NumNodes: 0, NumErr: 0, NumResp: 0 }
const refuseKeys = (): never => {
  throw new FleetError(
    'refused',
    'keyring commands are not supported, because this fleet has no symmetric keys: each connection negotiates its own keys (Noise), and certificates control access; see "fleetctl invite" and "fleetctl revoke"',
  )
}

/** Refuses `install-key`, `use-key` and `remove-key`, because fleetd has no gossip keyring. */
const key: Command = command(z.object({ Key: text }), refuseKeys, NO_KEYS)
const listKeys: Command = bare(refuseKeys, NO_KEYS)

export const FLEET_COMMANDS: Commands = {
  members: bare(async ({ backend }) => ({ body: { Members: await recordsOf(backend.members()) } }), { Members: [] }),

  'members-filtered': command(
    z.object({ Tags: textMap, Status: text, Name: text }),
    async ({ Tags, Status, Name }, { backend }) => ({
      body: { Members: await recordsOf(backend.members(), await filterOf({ tags: Tags, status: Status, name: Name })) },
    }),
    { Members: [] },
  ),

  join: command(
    z.object({ Existing: texts, Replay: flag }),
    async ({ Existing, Replay }, { backend, signal }) => {
      const reached = await backend.join(Existing, signal)
      if (Replay) backend.replay()
      return { body: { Num: reached } }
    },
    { Num: 0 },
  ),

  leave: bare(async ({ backend }) => {
    await backend.leave()
    return { after: () => backend.stop(), last: true }
  }),

  'force-leave': command(z.object({ Node: text, Prune: flag }), async ({ Node, Prune }, { backend }) => {
    await backend.forceLeave(Node, Prune)
    return {}
  }),

  tags: command(z.object({ Tags: textMap, DeleteTags: texts }), async ({ Tags, DeleteTags }, { backend }) => {
    await backend.changeTags(Tags, DeleteTags)
    return {}
  }),

  stats: bare(({ backend }) => ({ body: backend.stats() }), {}),

  'get-coordinate': command(
    z.object({ Node: text }),
    ({ Node }, { backend }) => {
      const found = backend.coordinate(Node)
      if (found === undefined) return { body: NO_COORDINATE }
      const { vector, error, adjustment, height } = found
      return { body: { Coord: { Vec: vector, Error: error, Adjustment: adjustment, Height: height }, Ok: true } }
    },
    NO_COORDINATE,
  ),

  'install-key': key,
  'use-key': key,
  'remove-key': key,

  'list-keys': listKeys,
  'get-primary-key': listKeys,
}
