import { once } from 'node:events'
import type { Duplex, Readable } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import {
  type DataResult,
  FleetError,
  type KeyPair,
  type PublicKey,
  proveKey,
  provenKey,
  toFleetError,
  toProblem,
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
  runRequestSchema,
  type StartType,
} from '../../../protocol/rollouts/run-session.ts'
import { loadTls } from '../../base/lazy-tls.ts'
import { pause } from '../../base/time-limit.ts'
import type { DataClient } from '../../data/index.ts'
import type { Task, TaskStreams, Terminal } from '../../host/drivers/index.ts'
import { serveData } from './data-session.ts'

/** The time limit for the TLS handshake and the client's first request. */
const START_TIMEOUT_MS = 15_000
/**
 * How long to wait for a refused client to close the connection. There is no time limit for a client that is reading a
 * command's output.
 */
const LINGER_MS = 60_000

/**
 * Validates a signed order and starts its command. `caller` is the public key that the client has proved it owns. The
 * task's `stop` is called when the client has gone.
 */
export type StartCommand = (
  order: Uint8Array,
  caller: PublicKey | undefined,
  terminal: Terminal | undefined,
  type: StartType,
) => Promise<Task & TaskStreams>

/** Validates a signed `fleetctl data` order, and carries it out. */
export type StartData = (order: Uint8Array, caller: PublicKey | undefined, client: DataClient) => Promise<DataResult>

type Send = (reply: RunReply) => Promise<void>

/** The host's end of one session. */
export async function serveSession(
  stream: Duplex,
  key: KeyPair,
  start: StartCommand,
  startData: StartData,
): Promise<void> {
  const closed = new AbortController()
  const { signal } = closed
  stream.once('close', () => closed.abort())
  const late = setTimeout(() => stream.destroy(), START_TIMEOUT_MS)
  let heartbeat: NodeJS.Timeout | undefined
  try {
    const socket = await handshake(stream, signal)
    socket.on('error', () => undefined).once('close', () => closed.abort())
    const send: Send = async reply => {
      if (!socket.write(runFrame(reply))) await once(socket, 'drain', { signal })
    }
    const requests = runMessages(socket.iterator({ destroyOnReturn: false }), runRequestSchema)
    await send({ type: 'hello', proof: proveKey(key, socket) })
    const { value: first } = await requests.next()
    clearTimeout(late)
    heartbeat = setInterval(
      () => socket.writableNeedDrain || socket.write(runFrame({ type: 'heartbeat' })),
      RUN_HEARTBEAT_MS,
    )
    const run = async (): Promise<RunReply> => {
      if (first?.type === 'start-data') {
        const caller = provenKey(first.proof, socket)
        return serveData(client => startData(first.order, caller, client), { key: first.key, requests, send }, closed)
      }
      if (first === undefined || !('terminal' in first))
        throw new FleetError(
          'corrupt',
          'cannot run the one-off command: the client did not begin the session with a start request',
        )
      const task = await start(first.order, provenKey(first.proof, socket), first.terminal ?? undefined, first.type)
      return converse(task, requests, send, closed)
    }
    const last = await run().catch((error): RunReply => ({ type: 'problem', problem: toProblem(toFleetError(error)) }))
    // Wait for the client to close first: closing a socket with unread input could discard output the client still
    // needs.
    await send(last)
    void requests.next().then(
      ({ done }) => done && closed.abort(),
      () => closed.abort(),
    )
    await (last.type !== 'problem' ? signal.aborted || once(signal, 'abort') : pause(LINGER_MS, signal))
  } finally {
    clearTimeout(late)
    clearInterval(heartbeat)
    stream.destroy()
  }
}

function handshake(stream: Duplex, signal: AbortSignal): Promise<TLSSocket> {
  return new Promise((resolve, reject) => {
    signal.addEventListener('abort', () => reject(new FleetError('unavailable', 'the client has disconnected')))
    loadTls()
      .createServer({ ...RUN_TLS, pskCallback: () => RUN_PSK.psk })
      .once('secureConnection', resolve)
      .once('tlsClientError', reject)
      .emit('connection', stream)
  })
}

async function converse(
  task: Task & TaskStreams,
  requests: AsyncIterable<RunRequest>,
  send: Send,
  closed: AbortController,
): Promise<RunReply> {
  if (closed.signal.aborted) task.stop()
  else closed.signal.addEventListener('abort', task.stop)
  void passInput(task, requests)
    .catch(() => undefined)
    .then(() => closed.abort())
  const copy = async (type: 'stdout' | 'stderr', from: Readable): Promise<void> => {
    for await (const piece of from) for (const data of runData(piece)) await send({ type, data })
  }
  await Promise.allSettled([send({ type: 'started' }), copy('stdout', task.stdout), copy('stderr', task.stderr)])
  return { type: 'ended', result: (await task.result) ?? { outcome: 'stopped', code: null } }
}

/**
 * Forwards the client's input to the command until the client closes. Drops input once the command's stdin is closed.
 */
async function passInput({ stdin, resize }: TaskStreams, requests: AsyncIterable<RunRequest>): Promise<void> {
  for await (const request of requests) {
    if (request.type === 'resize') resize(request)
    else if (request.type === 'end-of-input') stdin.end()
    else if (request.type === 'stdin' && stdin.writable) await new Promise(done => stdin.write(request.data, done))
  }
}
