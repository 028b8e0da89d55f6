// Runs the page's actions, one at a time for each app, and keeps their output so that it survives a reload.
import { Writable } from 'node:stream'
import * as z from 'zod'
import type { ActionRequest, ActionView, Rights } from '../../protocol/api/page-actions.ts'
import { FleetError, toFleetError } from '../../protocol/index.ts'
import { digest } from '../../protocol/statements/fields.ts'
import type { Context } from '../context.ts'
import { checked } from '../input/checked.ts'
import { createPaint } from '../output/paint.ts'
import { plain } from '../output/text.ts'
import { assertMayDeploy } from '../trust/authority.ts'
import { lendKey } from '../trust/keys/store.ts'
import { signerOf, signsAlone } from '../trust/signer.ts'
import { type AppRef, perform } from './perform.ts'

/** How much of an action's output is kept, from its end. */
const MAX_OUTPUT_CHARS = 64 * 1024
const KEPT_ACTIONS = 200

const requestSchema: z.ZodType<ActionRequest> = z.strictObject({
  id: z.string().min(1).max(64),
  seen: z.string(),
  action: z.discriminatedUnion('verb', [
    z.strictObject({ verb: z.enum(['restart', 'stop', 'start']) }),
    z.strictObject({ verb: z.literal('rollback'), to: digest.optional() }),
    z.strictObject({ verb: z.literal('promote'), wavesOver: z.int() }),
    z.strictObject({ verb: z.literal('scale'), replicas: z.int() }),
  ]),
})

export interface Actions {
  rights(app: AppRef): Promise<Rights>
  newest(app: AppRef): ActionView | undefined
  /** Starts the action that a request's body describes, unless one with its id has been started. */
  start(app: AppRef, body: unknown): ActionView
}

type Run = AppRef & { -readonly [K in keyof ActionView]: ActionView[K] }

/** `refusal` says why the page is read-only, if it is. */
export function createActions(context: Context, refusal: string | undefined): Actions {
  let runs: Run[] = []
  const newest = ({ group, app }: AppRef): Run | undefined =>
    runs.findLast(run => run.group === group && run.app === app)

  async function carryOut(run: Run, request: ActionRequest): Promise<void> {
    const write = (text: string): void => {
      run.output = (run.output + text).slice(-MAX_OUTPUT_CHARS)
    }
    try {
      run.state = (await perform(writingTo(context, write), run, request)) === 0 ? 'done' : 'failed'
    } catch (thrown) {
      const { code, message } = toFleetError(thrown)
      write(`${message}\n`)
      run.state = code === 'unavailable' || code === 'timeout' ? 'unknown' : 'failed'
    }
    context.hint(plain(`${run.verb} ${run.app} in group ${run.group}: ${run.state}`))
  }

  return {
    newest,
    async rights({ group, app }) {
      if (refusal !== undefined) return { refusal, signatures: 1 }
      const signer = await signerOf(context)
      const { authority, key } = signer
      const signatures = signsAlone(signer) ? 1 : authority.policy.threshold
      try {
        assertMayDeploy(authority, key.publicKey, { app, layer: app, group, secrets: [] }, context.keyFile)
        return { refusal: null, signatures }
      } catch (error) {
        return { refusal: toFleetError(error).message, signatures }
      }
    },
    start(ref, body) {
      if (refusal !== undefined) throw new FleetError('refused', `the page is read-only: ${refusal}`)
      const request = checked(requestSchema, body)
      const repeated = runs.find(({ id }) => id === request.id)
      if (repeated !== undefined) return repeated
      const { verb } = request.action
      const last = newest(ref)
      // Undoing and promoting act on a rollout in progress, which an earlier action may still be following.
      const steers = verb === 'promote' || (request.action.verb === 'rollback' && request.action.to === undefined)
      if (last?.state === 'running' && (!steers || last.verb === verb))
        throw new FleetError('conflict', `"${last.verb} ${ref.app}" is still running; wait until it has ended`)
      const run: Run = { ...ref, id: request.id, verb, state: 'running', output: '' }
      runs = [...runs, run].slice(-KEPT_ACTIONS)
      void carryOut(run, request)
      return run
    },
  }
}

/** Returns a context with the same key, whose output is plain text that goes to `write`. */
function writingTo(context: Context, write: (text: string) => void): Context {
  const stream = new Writable({
    decodeStrings: false,
    write(text: string, _, done) {
      write(text)
      done()
    },
  }) as NodeJS.WriteStream
  const print = (text: string): void => write(`${text}\n`)
  const redirected: Context = {
    ...context,
    terminal: { ...context.terminal, stdout: stream, stderr: stream },
    json: false,
    live: false,
    width: undefined,
    paint: createPaint(false),
    print,
    say: print,
    show: (_, text) => print(text()),
    hint: () => undefined,
  }
  lendKey(context, redirected)
  return redirected
}
