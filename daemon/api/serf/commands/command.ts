import type * as z from 'zod'
import type { SerfClient } from '../client.ts'
import type { Seq } from '../codec.ts'

/** The result of a command. */
export interface Reply {
  /** Empty or absent on success. */
  readonly error?: string
  readonly body?: unknown
  /** Called after the reply has been written. */
  readonly after?: () => void
  /** Close the connection after this reply. */
  readonly last?: boolean
}

export interface Command {
  /** The schema of the request body. Undefined for a command without a body. */
  readonly body: z.ZodType | undefined
  /** The empty body to send with an error response, because clients read the command's response body even on error. */
  readonly empty: unknown
  run(body: unknown, client: SerfClient, seq: Seq): Reply | Promise<Reply>
}

/** Commands by their wire names. */
export type Commands = Readonly<Record<string, Command>>

/** A command with a body. Errors that `run` throws become the reply. */
export function command<B>(
  body: z.ZodType<B>,
  run: (body: B, client: SerfClient, seq: Seq) => Reply | Promise<Reply>,
  empty?: unknown,
): Command {
  return { body, empty, run: (value, client, seq) => run(value as B, client, seq) }
}

/** A command without a body. */
export function bare(run: (client: SerfClient, seq: Seq) => Reply | Promise<Reply>, empty?: unknown): Command {
  return { body: undefined, empty, run: (_, client, seq) => run(client, seq) }
}
