import { setTimeout as sleep } from 'node:timers/promises'
import * as z from 'zod'
import { LIMITS } from '../../../../protocol/index.ts'
import { matcherOf } from '../../../../protocol/patterns/index.ts'
import type { SerfAnswer } from '../backend.ts'
import type { SerfClient } from '../client.ts'
import { counter, flag, payload, type Seq, text, textMap, texts } from '../codec.ts'
import { TEXTS } from '../error-texts.ts'
import { SERF_LIMITS } from '../limits.ts'
import { INTERNAL_PREFIX } from '../stream-events.ts'
import { type Commands, command } from './command.ts'

const NS_PER_MS = 1_000_000

/** Makes a tag filter match anywhere in the value, as Serf's `query` does. fleetd would match the whole value. */
const unanchored = (expression: string): string => `[\\s\\S]*(?:${expression})[\\s\\S]*`

/** Buffers answers until the reply to the `query` command has been written. */
function inOrder(client: SerfClient, seq: Seq): { on(answer: SerfAnswer): void; begin(): void } {
  const send = ({ type, name, payload }: SerfAnswer): void =>
    client.send(seq, { Type: type, From: name, Payload: type === 'ack' ? null : payload })
  let waiting: SerfAnswer[] | undefined = []
  return {
    on(answer) {
      if (waiting === undefined) send(answer)
      else waiting.push(answer)
    },
    begin() {
      for (const answer of waiting ?? []) send(answer)
      waiting = undefined
    },
  }
}

/** Throws if `work` rejects within this turn of the event loop. Otherwise returns without waiting for `work`. */
async function notRefused(work: Promise<void>): Promise<void> {
  let turn: NodeJS.Immediate | undefined
  const next = new Promise<void>(done => {
    turn = setImmediate(done)
  })
  try {
    await Promise.race([work, next])
  } finally {
    clearImmediate(turn)
  }
}

export const QUERY_COMMANDS: Commands = {
  /**
   * Serf's `query` command. `RelayFactor` is ignored, because fleetd sends responses over reliable connections, and
   * relays them automatically when no direct connection exists.
   */
  query: command(
    z.object({
      FilterNodes: texts,
      FilterTags: textMap,
      RequestAck: flag,
      Timeout: counter.nullish(),
      Name: text,
      Payload: payload,
    }),
    async (body, client, seq) => {
      // Internal queries are forbidden, except for the ping that `serf reachability` sends.
      const ping = body.Name === `${INTERNAL_PREFIX}ping` && body.Payload.byteLength === 0
      if (body.Name.startsWith(INTERNAL_PREFIX) && !ping) return { error: TEXTS.internalPrefix }
      // Validate the patterns as written: `unanchored` would balance `a)(b`, and a query for no member compiles nothing.
      await matcherOf(Object.values(body.FilterTags), LIMITS.tagPattern)
      if (client.queries >= SERF_LIMITS.queries)
        return { error: `a client may have at most ${SERF_LIMITS.queries} queries under way; wait for one to end` }
      const answers = inOrder(client, seq)
      client.queries += 1
      const over = client.backend
        .query(
          {
            name: body.Name,
            payload: body.Payload,
            nodes: body.FilterNodes,
            tags: Object.fromEntries(Object.entries(body.FilterTags).map(([tag, found]) => [tag, unanchored(found)])),
            ack: body.RequestAck,
            timeoutMs: Math.ceil(Number(body.Timeout ?? 0) / NS_PER_MS),
          },
          answers.on,
          client.signal,
        )
        .finally(() => {
          client.queries -= 1
        })
      await notRefused(over)
      return {
        after() {
          answers.begin()
          over
            .catch(error => client.log.debug({ err: error }, `query ${JSON.stringify(body.Name)} ended early`))
            .then(() => sleep(SERF_LIMITS.doneDelayMs))
            .then(() => client.send(seq, { Type: 'done', From: '', Payload: null }))
        },
      }
    },
  ),

  respond: command(z.object({ ID: counter, Payload: payload }), async ({ ID, Payload }, { pending, backend }) => {
    const asked = pending.find(Number(ID), backend.now())
    if (asked === undefined) return { error: TEXTS.invalidQuery }
    await asked.respond(Payload)
    return {}
  }),
}
