import { once } from 'node:events'
import { chmod, lstat, unlink } from 'node:fs/promises'
import { type AddressInfo, connect, type Server } from 'node:net'
import { FleetError, formatEndpoint, splitHostPort } from '../../../protocol/index.ts'
import { isLoopback } from './guard.ts'

/**
 * The maximum socket path length. sockaddr_un holds 108 bytes on Linux and 104 on macOS and the BSDs, including the
 * terminating zero.
 */
const MAX_SOCKET_PATH_BYTES = process.platform === 'linux' ? 107 : 103

/** An API address is either `unix:PATH` or `HOST:PORT`. */
export const isUnix = (address: string): boolean => address.startsWith('unix:')

export interface ListenOptions {
  /** The flag that set the address, for error messages. */
  readonly flag?: string
  /** Set if the server authenticates its clients, which allows it to listen on non-loopback addresses. */
  readonly guarded?: boolean
}

/** Starts listening and returns the address with the bound port. Errors name the address and, if useful, `flag`. */
export function listen(
  server: Server,
  address: string,
  { flag = '--api', guarded = false }: ListenOptions = {},
): Promise<string> {
  return isUnix(address) ? listenUnix(server, address.slice('unix:'.length)) : listenTcp(server, address, flag, guarded)
}

async function listenTcp(server: Server, address: string, flag: string, guarded: boolean): Promise<string> {
  const endpoint = splitHostPort(address)
  if (endpoint === undefined || !(guarded || isLoopback(formatEndpoint(endpoint)))) {
    throw new FleetError(
      'bad-input',
      `${address} is not a valid address for ${flag}; use ${flag === '--api' ? 'unix:PATH, or ' : ''}HOST:PORT${guarded ? '' : ' on loopback'}`,
    )
  }
  await started(server.listen(endpoint), address, flag)
  return formatEndpoint({ ...endpoint, port: (server.address() as AddressInfo).port })
}

/** Throws `bad-input` if the path is too long, and `conflict` if something other than a socket is there. */
export async function assertSocketPath(path: string): Promise<void> {
  if (Buffer.byteLength(path) > MAX_SOCKET_PATH_BYTES) {
    throw new FleetError(
      'bad-input',
      `the socket path ${path} is ${Buffer.byteLength(path)} bytes long, but the system allows at most ${MAX_SOCKET_PATH_BYTES}; set a shorter path with --api unix:PATH`,
    )
  }
  if ((await lstat(path).catch(() => undefined))?.isSocket() === false)
    throw new FleetError('conflict', `cannot listen on ${path}: it exists and is not a socket`)
}

async function listenUnix(server: Server, path: string): Promise<string> {
  await assertSocketPath(path)
  await removeStale(path)
  // listen() binds synchronously, so with this umask the socket is never open to other users.
  // Use no stricter umask than 077: it is process-wide, and files being unpacked meanwhile need their execute bits.
  const mask = process.umask(0o077)
  try {
    server.listen(path)
  } finally {
    process.umask(mask)
  }
  await started(server, `unix:${path}`, '--api')
  await chmod(path, 0o600)
  return `unix:${path}`
}

/** Removes a socket left by a killed daemon. Throws `conflict` if the path is in use. */
async function removeStale(path: string): Promise<void> {
  const found = await lstat(path).catch(() => undefined)
  if (found === undefined) return
  if (await answers(path)) {
    throw new FleetError(
      'conflict',
      `another daemon is listening on ${path}; stop it, or choose a different socket with --api`,
    )
  }
  await unlink(path)
}

function answers(path: string): Promise<boolean> {
  return new Promise((done, fail) => {
    const socket = connect(path)
    socket.once('connect', () => {
      socket.destroy()
      done(true)
    })
    socket.once('error', (error: NodeJS.ErrnoException) => {
      // Only these two errors prove that the socket is unused. A live daemon may cause others, such as EACCES or
      // EAGAIN.
      if (error.code === 'ECONNREFUSED' || error.code === 'ENOENT') done(false)
      else if (error.code === 'EAGAIN') done(true)
      else
        fail(
          new FleetError('conflict', `cannot tell whether a daemon listens on ${path}: ${error.message}`, {
            cause: error,
          }),
        )
    })
  })
}

async function started(server: Server, address: string, flag: string): Promise<void> {
  await once(server, 'listening').catch(error => {
    throw new FleetError('unavailable', `cannot listen on ${address}: ${reasonOf(error, flag)}`, { cause: error })
  })
}

/** The error of a server for `clients` whose address, set with `flag`, cannot be bound. */
export const listenError = (clients: string, address: string, flag: string, cause: Error): FleetError =>
  new FleetError(
    'unavailable',
    `cannot listen for ${clients} on ${address}: ${cause.message}; choose a different address with ${flag}`,
    { cause },
  )

function reasonOf(error: NodeJS.ErrnoException, flag: string): string {
  switch (error.code) {
    case 'EADDRINUSE':
      return `the address is already in use; choose a different address with ${flag}`
    case 'EACCES':
      return 'no permission'
    case 'ENOENT':
      return "the socket's directory does not exist"
    default:
      return error.message
  }
}
