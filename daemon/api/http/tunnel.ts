import { type IncomingMessage, STATUS_CODES } from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { FleetError, PROBLEM_TYPE, type PublicKey, toFleetError, toProblem } from '../../../protocol/index.ts'

const PATH = /^\/v1\/run\/([A-Za-z0-9._-]{1,128})$/
/** The TCP keep-alive delay. Without keep-alive, a remote command would run on long after its client went offline. */
const KEEP_ALIVE_MS = 15_000

/** Connects to the requested node, and returns a function that attaches the client's stream to that connection. */
export type OpenTunnel = (node: string, deployer: PublicKey | undefined) => Promise<(client: Duplex) => void>

/** Serves `CONNECT /v1/run/NODE`, the one request that needs a stream in both directions. Never rejects. */
export async function serveTunnel(
  request: IncomingMessage,
  socket: Socket,
  admit: (request: IncomingMessage) => PublicKey | undefined,
  open: OpenTunnel | undefined,
): Promise<void> {
  socket.on('error', () => undefined)
  try {
    const deployer = admit(request)
    const [, node] = PATH.exec(request.url ?? '') ?? []
    if (node === undefined || open === undefined)
      throw new FleetError('not-found', 'unknown tunnel endpoint; expected CONNECT /v1/run/NODE')
    const join = await open(node, deployer)
    socket.setKeepAlive(true, KEEP_ALIVE_MS).setNoDelay(true).write('HTTP/1.1 200 OK\r\n\r\n')
    join(socket)
  } catch (error) {
    const problem = toProblem(toFleetError(error))
    const head = `HTTP/1.1 ${problem.status} ${STATUS_CODES[problem.status]}\r\ncontent-type: ${PROBLEM_TYPE}`
    socket.end(`${head}\r\nconnection: close\r\n\r\n${JSON.stringify(problem)}`, () => socket.destroy())
  }
}
