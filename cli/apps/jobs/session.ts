import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { connect, type TLSSocket } from 'node:tls'
import {
  type CommandOrder,
  FleetError,
  type JobOrder,
  type KeyPair,
  type NodeId,
  proveKey,
  provenKey,
  publicKeyOf,
  type RunResult,
  type Statement,
} from '../../../protocol/index.ts'
import {
  RUN_HEARTBEAT_MS,
  RUN_PSK,
  RUN_TLS,
  type RunReply,
  type RunRequest,
  runData,
  runFrame,
  runMessages,
  runReplySchema,
  type StartType,
} from '../../../protocol/rollouts/run-session.ts'
import type { Context, Terminal } from '../../context.ts'

const SILENCE_MS = 20 * RUN_HEARTBEAT_MS

type Send = (request: RunRequest) => boolean

export interface Session {
  readonly socket: TLSSocket
  readonly send: Send
  sendAndWait(request: RunRequest): Promise<void>
  /** Runs work beside the session. If it fails, so does the session. */
  alongside(work: () => Promise<void>): void
}

interface Opening {
  readonly node: NodeId
  readonly key: KeyPair
  /** Builds the first request, given the proof that the client has the key. */
  start(proof: string): RunRequest
}

/**
 * Opens a session with a host, and passes its replies to `onReply` until that returns a result. Resolves to undefined
 * if the connection is lost after the first request.
 */
export async function withSession<T>(
  { client, signal }: Context,
  { node, key, start }: Opening,
  onReply: (reply: RunReply, session: Session) => Promise<T | undefined>,
): Promise<T | undefined> {
  const stream = await client.tunnel(node)
  const socket = connect({
    ...RUN_TLS,
    socket: stream,
    pskCallback: () => RUN_PSK,
    checkServerIdentity: () => undefined,
  })
  const ended = new AbortController()
  const close = (): void => void socket.destroy()
  const send: Send = request => socket.write(runFrame(request))
  const session: Session = {
    socket,
    send,
    sendAndWait: async request =>
      void (send(request) || (await once(socket, 'drain', { signal: ended.signal }).catch(() => ended.abort()))),
    alongside: work =>
      void work().catch(error => {
        if (ended.signal.aborted) return
        failure = error
        close()
      }),
  }
  signal.addEventListener('abort', close, { once: true })
  let failure: unknown
  let isSent = false
  try {
    for await (const reply of repliesFrom(socket)) {
      if (reply.type === 'problem' && isSent) throw new FleetError(reply.problem.code, reply.problem.detail)
      const result = isSent ? await onReply(reply, session) : undefined
      if (result !== undefined) return result
      if (isSent) continue
      if (reply.type !== 'hello' || provenKey(reply.proof, socket) !== publicKeyOf(node))
        throw new FleetError(
          'unauthorized',
          "cannot verify the host's identity: the peer could not prove that it is the chosen host; nothing was run",
        )
      send(start(proveKey(key, socket)))
      isSent = true
    }
  } finally {
    signal.removeEventListener('abort', close)
    ended.abort()
    close()
    stream.destroy()
  }
  if (failure !== undefined) throw failure
  if (isSent) return undefined
  throw new FleetError(
    'unavailable',
    'the host closed the connection, and nothing was run; the host may have too many open "fleetctl run" sessions',
  )
}

/** Runs a signed command on its host, attached to this process's stdio. Closing the connection stops the command. */
export async function runSession(
  context: Context,
  key: KeyPair,
  order: Statement<CommandOrder>,
  wantsTerminal: boolean,
  type: Exclude<StartType, 'start-job'> = 'start',
): Promise<RunResult> {
  const { terminal } = context
  const hasTerminal = wantsTerminal && terminal.stdin.isTTY === true && terminal.stdout.isTTY === true
  const start = (proof: string): RunRequest => {
    const size = hasTerminal ? { ...sizeOf(terminal), name: terminalName(terminal) } : null
    return { type, order: order.bytes, proof, terminal: size }
  }
  let detach: (() => void) | undefined
  const result = await withSession(context, { node: order.body.node, key, start }, async (reply, { socket, send }) => {
    if (reply.type === 'started') detach ??= attachInput(terminal, hasTerminal, socket, send)
    return showOutput(context, reply)
  }).finally(() => detach?.())
  if (result !== undefined) return result
  throw new FleetError(
    'unavailable',
    'the connection to the host was lost; the host will stop the command and record the outcome in its audit log',
  )
}

/** Has a host start a job, and shows its output. Closing the connection leaves the job running. */
export async function jobSession(context: Context, key: KeyPair, order: Statement<JobOrder>): Promise<RunResult> {
  const { node, app, group, job } = order.body
  const start = (proof: string): RunRequest => ({ type: 'start-job', order: order.bytes, proof, terminal: null })
  const result = await withSession(context, { node, key, start }, async reply => {
    if (reply.type === 'started') context.hint(`Started ${job}. It goes on if you press Ctrl-C.`)
    return showOutput(context, reply)
  })
  if (result !== undefined) return result
  throw new FleetError(
    'unavailable',
    `the connection to the host was lost, which does not stop ${job}; see "fleetctl jobs ${app} --group ${group}"`,
  )
}

/** Writes a command's output. Returns its result if the reply is the last. */
async function showOutput({ terminal, signal }: Context, reply: RunReply): Promise<RunResult | undefined> {
  if ('data' in reply && !terminal[reply.type].write(reply.data)) await once(terminal[reply.type], 'drain', { signal })
  return reply.type === 'ended' ? reply.result : undefined
}

/** Yields the host's replies until the connection breaks or a read waits longer than SILENCE_MS. */
async function* repliesFrom(socket: TLSSocket): AsyncGenerator<RunReply> {
  const watch = (): NodeJS.Timeout => setTimeout(() => socket.destroy(), SILENCE_MS)
  let timer = watch()
  try {
    for await (const reply of runMessages(socket, runReplySchema)) {
      clearTimeout(timer)
      yield reply
      timer = watch()
    }
  } catch (error) {
    if (error instanceof FleetError) throw error
  } finally {
    clearTimeout(timer)
  }
}

const sizeOf = ({ stdout }: Terminal): { rows: number; columns: number } => ({
  rows: stdout.rows || 24,
  columns: stdout.columns || 80,
})

const terminalName = ({ env }: Terminal): string => /^[\w.+-]{1,64}$/.exec(env.TERM ?? '')?.[0] ?? 'xterm'

/** Forwards standard input and terminal resizes. Returns a function that stops forwarding and restores the terminal. */
function attachInput(terminal: Terminal, hasTerminal: boolean, socket: TLSSocket, send: Send): () => void {
  const { stdin, stdout } = terminal
  const onData = (piece: Buffer): void => {
    for (const data of runData(piece)) if (!send({ type: 'stdin', data })) stdin.pause()
  }
  const onDrain = (): void => void stdin.resume()
  const onEnd = (): void => void send({ type: 'end-of-input' })
  const onResize = (): void => void send({ type: 'resize', ...sizeOf(terminal) })
  if (hasTerminal) {
    stdin.setRawMode(true)
    // Turn off the terminal's translation of LF to CR LF, which breaks full-screen programs. Node leaves the
    // translation on even in raw mode. Leaving raw mode restores the setting.
    spawnSync('stty', ['-opost'], { stdio: ['inherit', 'ignore', 'ignore'] })
    stdout.on('resize', onResize)
  }
  socket.on('drain', onDrain)
  stdin.on('data', onData).once('end', onEnd).once('error', onEnd)
  return () => {
    socket.off('drain', onDrain)
    stdout.off('resize', onResize)
    if (hasTerminal) stdin.setRawMode(false)
    // Destroy stdin, because an open pipe would keep this process alive.
    stdin.off('data', onData).off('end', onEnd).destroy()
  }
}
