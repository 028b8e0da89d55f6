import { createServer, type RequestListener, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { onTestFinished } from 'vitest'
import type { Context } from '../../../../cli/context.ts'
import { openContainer } from '../../../../cli/images/build/container/index.ts'
import type { ImageTarget } from '../../../../cli/images/build/container/platforms.ts'

export interface OpenOptions {
  readonly env?: NodeJS.ProcessEnv
  readonly target?: ImageTarget
  readonly signal?: AbortSignal
  /** Receives the terminal output. */
  readonly onOutput?: (text: string) => void
}

/** Opens a container source with `dir` as the home directory, and returns its digests, platforms and warnings. */
export async function openImage(dir: string, source: string, options: OpenOptions = {}) {
  const { env, target, signal = new AbortController().signal, onOutput = () => undefined } = options
  const terminal = { env: { HOME: dir, XDG_RUNTIME_DIR: dir, ...env }, stderr: { isTTY: true, write: onOutput } }
  const content = await openContainer({ signal, json: false, terminal } as unknown as Context, source, dir, target)
  if (content.kind !== 'oci') throw new Error(`got a ${content.kind}`)
  const bytes = await Promise.all(content.blobs.map(blob => buffer(blob.bytes()))).finally(content.close)
  const documents = bytes.filter(each => each[0] === 0x7b).map(each => JSON.parse(each.toString()))
  return {
    digests: content.blobs.map(({ digest }) => digest),
    platforms: documents
      .filter(({ rootfs }) => rootfs !== undefined)
      .map(({ architecture, variant }) => [architecture, variant].filter(Boolean).join('/')),
    warnings: content.warnings,
  }
}

/** Listens on loopback until the test ends, and returns the address. */
export async function listen(server: Server, finished = onTestFinished): Promise<string> {
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  finished(() => void server.close().closeAllConnections())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}

export const serve = (handler: RequestListener, finished = onTestFinished): Promise<string> =>
  listen(createServer(handler), finished)
