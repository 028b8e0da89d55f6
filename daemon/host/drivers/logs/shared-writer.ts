// The daemon's connection to its log writer (log-writer-main.ts). Only the daemon that started a writer can reach it.
import type { ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { everySeconds } from '../../../base/every.ts'
import { identify, type ProcessIdentity } from '../../../base/state/index.ts'
import { spawnHelper } from '../process/helper.ts'
import type { CopyRequest } from './pipe-copy.ts'

/** A log whose disk hangs occupies one of these threads, and the other logs use the rest. */
const THREADS = 16
/** A writer that takes this long to answer is stuck, and is killed so that it does not block every program. */
const ANSWER_TIMEOUT_MS = 30_000
const PING_SECONDS = 10
/** How long the writer is kept without a program, so that a restart of the only program does not start another. */
const LINGER_MS = 2_000

export interface WriterRequest {
  readonly id: number
  /** Absent if the daemon only checks that the writer answers. */
  readonly copy?: CopyRequest | undefined
}

/** `pid` is that of the pipe's stand-in, or the writer's own if there was nothing to copy. */
export type WriterReply = { readonly id: number } & ({ readonly pid: number } | { readonly error: string })

class Connection {
  private readonly socket: Socket
  private readonly waiting = new Map<number, (reply: WriterReply) => void>()
  private lastId = 0

  constructor(
    private readonly writer: ChildProcess,
    onClose: () => void,
  ) {
    this.socket = (writer.stdio[3] as Socket).unref().on('error', () => undefined)
    createInterface({ input: this.socket })
      .on('error', () => undefined)
      .on('line', line => {
        const reply = JSON.parse(line) as WriterReply
        this.waiting.get(reply.id)?.(reply)
      })
    const stopPings = everySeconds(PING_SECONDS, () => void this.ask().catch(() => undefined))
    this.socket.once('close', () => {
      stopPings()
      onClose()
      for (const [id, settle] of this.waiting) settle({ id, error: 'the log writer exited without an answer' })
    })
  }

  async ask(copy?: CopyRequest): Promise<number> {
    const id = ++this.lastId
    const timer = setTimeout(() => this.writer.kill('SIGKILL'), ANSWER_TIMEOUT_MS)
    const reply = await new Promise<WriterReply>(resolve => {
      this.waiting.set(id, resolve)
      this.socket.write(`${JSON.stringify({ id, copy } satisfies WriterRequest)}\n`)
    })
    clearTimeout(timer)
    this.waiting.delete(id)
    if ('error' in reply) throw new Error(reply.error)
    return reply.pid
  }

  close(): void {
    this.socket.destroy()
  }
}

let current: Promise<Connection> | undefined
let users = 0
let linger: NodeJS.Timeout | undefined

/** Starts the writer unless it is running. */
function connect(): Promise<Connection> {
  if (current !== undefined) return current
  const forget = (): void => {
    if (current === started) current = undefined
  }
  const variables = { UV_THREADPOOL_SIZE: `${THREADS}` }
  const started: Promise<Connection> = spawnHelper('fleetd-log-writer.js', [], variables, [
    'ignore',
    'ignore',
    'ignore',
    'pipe',
  ]).then(writer => new Connection(writer, forget))
  started.catch(forget)
  current = started
  return started
}

function disconnect(): void {
  current?.then(connection => connection.close()).catch(() => undefined)
  current = undefined
}

/** Keeps the writer from exiting until the returned function is called. Call this before the functions below. */
export function useSharedWriter(): () => void {
  users += 1
  clearTimeout(linger)
  return () => {
    users -= 1
    if (users === 0) linger = setTimeout(disconnect, LINGER_MS).unref()
  }
}

/** Resolves when the writer is ready for requests. */
export async function startSharedWriter(): Promise<void> {
  await (await connect()).ask()
}

/** Has the writer copy a pipe to its log. Returns the pipe's stand-in, or undefined if that has exited already. */
export async function requestCopy(request: CopyRequest): Promise<ProcessIdentity | undefined> {
  return identify(await (await connect()).ask(request))
}
