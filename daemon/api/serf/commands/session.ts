import * as z from 'zod'
import { counter, text } from '../codec.ts'
import { type Commands, command } from './command.ts'

export const SESSION_COMMANDS: Commands = {
  handshake: command(z.object({ Version: counter }), ({ Version }, { gate }) => {
    const error = gate.handshake(Version)
    return { error }
  }),

  /** Serf's `auth` command. A wrong token closes the connection, so that every guess needs a new connection. */
  auth: command(z.object({ AuthKey: text }), ({ AuthKey }, { gate }) => {
    const error = gate.authenticate(AuthKey)
    return { error, last: error !== '' }
  }),
}
