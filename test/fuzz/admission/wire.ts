import { connect, type Socket } from 'node:net'

/** How long to wait for a response. Timeouts are expected, because the daemon ignores much malformed input. */
const ANSWER_TIMEOUT_MS = 10_000

export const join = (...parts: readonly (Uint8Array | readonly number[])[]): Buffer =>
  Buffer.concat(parts.map(part => (part instanceof Uint8Array ? part : Uint8Array.from(part))))

/** Repeats `unit` to a total length of about `bytes`. */
export const repeated = (unit: Uint8Array, bytes: number): Buffer =>
  Buffer.alloc(Math.max(1, Math.floor(bytes / unit.byteLength)) * unit.byteLength, unit)

export function varint(value: number): number[] {
  return value < 0x80 ? [value] : [(value % 0x80) | 0x80, ...varint(Math.floor(value / 0x80))]
}
export const prefixed = (bytes: Uint8Array): Buffer => join(varint(bytes.byteLength), bytes)
export const prefixed16 = (bytes: Uint8Array): Buffer => join([bytes.byteLength >> 8, bytes.byteLength & 0xff], bytes)
/** A length-delimited protobuf field. */
export const field = (number: number, bytes: Uint8Array): Buffer => join([number * 8 + 2], prefixed(bytes))

/** A multistream-select message. */
export const line = (text: string): Buffer => prefixed(Buffer.from(`${text}\n`))
export const select = (protocol: string): Buffer => join(line('/multistream/1.0.0'), line(protocol))

export const YAMUX = { data: 0, window: 1, ping: 2, goAway: 3, syn: 1, ack: 2, fin: 4, rst: 8 } as const

export function yamuxHeader(type: number, flags: number, stream: number, length: number): Buffer {
  const header = Buffer.alloc(12)
  header.writeUInt8(type, 1)
  header.writeUInt16BE(flags, 2)
  header.writeUInt32BE(stream, 4)
  header.writeUInt32BE(length, 8)
  return header
}
export const yamuxData = (stream: number, bytes: Uint8Array, flags = 0): Buffer =>
  join(yamuxHeader(YAMUX.data, flags, stream, bytes.byteLength), bytes)

/** A byte stream. `read` rejects if the requested bytes do not arrive. */
export interface Pipe {
  write(bytes: Uint8Array): void
  read(bytes: number): Promise<Buffer>
}

/** Adapts a source of arbitrary buffers to reads of an exact length. */
export function exactReads(more: () => Promise<Uint8Array>): Pipe['read'] {
  let held: Buffer = Buffer.alloc(0)
  return async bytes => {
    while (held.byteLength < bytes) held = join(held, await more())
    const taken = held.subarray(0, bytes)
    held = held.subarray(bytes)
    return taken
  }
}

export async function readPrefixed(pipe: Pipe): Promise<Buffer> {
  let length = 0
  for (let scale = 1; ; scale *= 0x80) {
    const byte = (await pipe.read(1))[0]!
    length += (byte & 0x7f) * scale
    if (byte < 0x80) return pipe.read(length)
  }
}
export const readPrefixed16 = async (pipe: Pipe): Promise<Buffer> => pipe.read((await pipe.read(2)).readUInt16BE())

/** Negotiates a protocol with multistream-select. The peer accepts a proposal by echoing it. */
export async function negotiate(pipe: Pipe, protocol: string): Promise<void> {
  const proposal = select(protocol)
  pipe.write(proposal)
  if (!(await pipe.read(proposal.byteLength)).equals(proposal)) throw new Error(`the daemon refused ${protocol}`)
}

/** Wraps a socket in a Pipe that reads only on demand, so that unread responses apply backpressure to the daemon. */
export function socketPipe(socket: Socket): Pipe {
  socket.on('error', () => {})
  socket.setNoDelay(true)
  const arrival = () =>
    new Promise<void>((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error('the daemon did not answer')), ANSWER_TIMEOUT_MS)
      const wake = (): void => {
        clearTimeout(timer)
        socket.off('readable', wake).off('close', wake)
        resolve()
      }
      socket.on('readable', wake).on('close', wake)
    })
  return {
    write: bytes => void socket.write(bytes),
    read: exactReads(async () => {
      for (;;) {
        const bytes: Buffer | null = socket.read()
        if (bytes !== null) return bytes
        if (socket.destroyed) throw new Error('the daemon closed the connection')
        await arrival()
      }
    }),
  }
}

export const dial = (port: number): Socket => connect({ host: '127.0.0.1', port }).on('error', () => {})

/** Returns a Pipe for one yamux stream. Reading from it discards the frames of all other streams. */
export function yamuxStream(pipe: Pipe, id: number, role: 'opener' | 'acceptor'): Pipe {
  if (role === 'opener') pipe.write(yamuxHeader(YAMUX.window, YAMUX.syn, id, 0))
  return {
    write: bytes => pipe.write(yamuxData(id, bytes)),
    read: exactReads(async () => {
      for (;;) {
        const header = await pipe.read(12)
        const body = header[1] === YAMUX.data ? await pipe.read(header.readUInt32BE(8)) : undefined
        if (body !== undefined && header.readUInt32BE(4) === id) return body
      }
    }),
  }
}
