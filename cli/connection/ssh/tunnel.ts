import { type ClientHttp2Session, connect } from 'node:http2'
import { Duplex, PassThrough } from 'node:stream'
import { FleetError } from '../../../protocol/errors.ts'
import { nameOf, type SshTarget } from './address.ts'
import { type RemoteScript, type SshOptions, startScript } from './process.ts'
import { RELAY_PROGRAM, START_RELAY, WINDOW_BYTES } from './relay.ts'

/** Multiplexes connections to a remote daemon's socket over one ssh process. */
export interface Tunnel {
  /** Logs in, unless already connected. There is no timeout, because ssh may be prompting the user. */
  open(): Promise<void>
  /** Connects to the daemon's socket. On failure, the error carries the remote `code`, such as ENOENT. */
  connect(signal: AbortSignal): Promise<Duplex>
  close(): Promise<void>
}

export function createTunnel(target: SshTarget, options: SshOptions): Tunnel {
  let script: RemoteScript | undefined
  let session: Promise<ClientHttp2Session> | undefined
  let hasWorked = false
  let isClosed = false

  async function logIn(): Promise<ClientHttp2Session> {
    if (isClosed) throw new FleetError('unavailable', `the SSH connection to ${nameOf(target)} is closed`)
    const started = startScript(target, START_RELAY, [RELAY_PROGRAM, target.socket ?? ''], options)
    script = started
    // When ssh exits, let the next request reconnect, but only if an earlier login succeeded.
    void started.ended.then(() => {
      if (hasWorked) session = undefined
    })
    await started.ready()
    hasWorked = true
    return sessionOver(started)
  }
  const current = (): Promise<ClientHttp2Session> => (session ??= logIn())

  return {
    open: async () => void (await current()),
    connect: async signal => openStream(await current(), signal),
    async close() {
      isClosed = true
      await script?.stop()
    },
  }
}

function sessionOver(script: RemoteScript): ClientHttp2Session {
  // Keep the HTTP/2 session open until ssh exits, even if ssh's pipes close first. Pending requests then fail with
  // ssh's own error.
  const readable = script.stdout.pipe(new PassThrough(), { end: false })
  const writable = new PassThrough()
  writable.pipe(script.stdin)
  // Node accepts a pair of its own streams, which its types omit.
  const pipe = Duplex.from({ readable, writable } as never)
  const session = connect('http://fleetd', {
    createConnection: () => pipe,
    maxSessionMemory: 256,
    settings: { initialWindowSize: WINDOW_BYTES },
  })
  session.once('connect', () => session.destroyed || session.setLocalWindowSize(WINDOW_BYTES))
  // Ignore errors here, because each open stream reports them to its caller.
  for (const emitter of [pipe, session]) emitter.on('error', () => undefined)
  session.once('close', () => script.stdin.end())
  void script.ended.then(error => session.destroy(error))
  return session
}

function openStream(session: ClientHttp2Session, signal: AbortSignal): Promise<Duplex> {
  return new Promise((done, fail) => {
    signal.throwIfAborted()
    const stream = session.request({ ':method': 'CONNECT', ':authority': 'fleetd' })
    const abort = (): void => void stream.destroy(signal.reason as Error)
    signal.addEventListener('abort', abort, { once: true })
    stream.on('error', fail)
    stream.once('close', () => {
      signal.removeEventListener('abort', abort)
      fail(new Error('the SSH connection was lost'))
    })
    stream.once('response', ({ ':status': status, code }) => {
      signal.removeEventListener('abort', abort)
      if (status === 200) return done(socketOver(stream))
      fail(Object.assign(new Error(`connecting to the daemon's socket failed with ${code}`), { code }))
      stream.destroy()
    })
  })
}

/**
 * Wraps an HTTP/2 stream to skip empty writes and disable write batching. Node's HTTP client ends a request with an
 * empty write, and batching that write with others corrupts the stream's data (seen with Node 20.20).
 */
function socketOver(stream: Duplex): Duplex {
  const socket = new Duplex({
    read: () => void stream.resume(),
    write: (chunk: Buffer, _, done) => (chunk.length === 0 ? done() : void stream.write(chunk, () => done())),
    final: done => void stream.end(() => done()),
    destroy(error, done) {
      stream.destroy()
      done(error)
    },
    allowHalfOpen: false,
  })
  stream.on('data', chunk => socket.push(chunk) || stream.pause())
  stream.once('end', () => socket.push(null))
  stream.once('error', error => socket.destroy(error))
  stream.once('close', () => stream.readableEnded || socket.destroy(new Error('the SSH connection was lost')))
  return socket
}
