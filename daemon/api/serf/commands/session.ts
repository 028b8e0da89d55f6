import * as z from 'zod'
import { counter, text } from '../codec.ts'
import { type Command, command } from './command.ts'

export const handshake: Command = command(z.object({ Version: counter }), ({ Version }, { gate }) => {
  const error = gate.handshake(Version)
  return { error }
})

/** A wrong token closes the connection, so every guess costs a new one. */
export const auth: Command = command(z.object({ AuthKey: text }), ({ AuthKey }, { gate }) => {
  const error = gate.authenticate(AuthKey)
  return { error, last: error !== '' }
})
