// Reserves ports for programs that bind later, or rebind after a restart. The kernel could give an ephemeral port to
// another test meanwhile, so each test process reserves its own blocks of ports below the ephemeral range.
import { once } from 'node:events'
import { createServer, type Server } from 'node:net'

const FIRST_PORT = 24_000
const BLOCK_SIZE = 50
const BLOCKS = 160

/** Listens on a loopback port. Returns undefined if the port is in use. */
async function listen(port: number): Promise<Server | undefined> {
  const server = createServer().listen(port, '127.0.0.1')
  try {
    await once(server, 'listening')
    return server
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error
    return undefined
  }
}

async function* reservedPorts(): AsyncGenerator<number, void> {
  for (let tried = 0; tried < BLOCKS; tried++) {
    // Start at a block chosen by PID, to avoid reusing a recently freed block that may have connections in TIME_WAIT.
    const first = FIRST_PORT + ((process.pid + tried) % BLOCKS) * BLOCK_SIZE
    const lock = await listen(first)
    if (lock === undefined) continue
    lock.unref()
    for (let port = first + 1; port < first + BLOCK_SIZE; port++) {
      const probe = await listen(port)
      if (probe === undefined) continue
      await once(probe.close(), 'close')
      yield port
    }
  }
}

const ports = reservedPorts()

/** A TCP port on loopback that nobody listens on, and that no other test gets while this process runs. */
export async function freePort(): Promise<number> {
  const { done, value } = await ports.next()
  if (done) throw new Error(`no port from ${FIRST_PORT} to ${FIRST_PORT + BLOCKS * BLOCK_SIZE} is free`)
  return value
}
