import { request } from 'node:http'
import { onTestFinished } from 'vitest'
import { type Run, runFleetctl } from '../../support/fleetctl.ts'

interface Options {
  readonly body?: unknown
  /** These replace the header with the token. */
  readonly headers?: Record<string, string>
}

/** Runs `fleetctl ui` in this process until the test ends. Rejects with its standard error if it prints no link. */
export async function startUi(args: readonly string[], env: NodeJS.ProcessEnv) {
  const stopped = new AbortController()
  const printed = Promise.withResolvers<string>()
  const ended = runFleetctl([...args, 'ui'], { env, signal: stopped.signal, onStdout: printed.resolve })
  const stop = (): Promise<Run> => {
    stopped.abort(new Error('interrupted'))
    return ended
  }
  onTestFinished(async () => void (await stop()))
  void ended.then(({ stderr }) => printed.reject(new Error(stderr)))
  const url = new URL((await printed.promise).trim())
  const token = url.hash.replace('#token=', '')
  const ask = (path: string, { body, headers = { authorization: `Bearer ${token}` } }: Options = {}) =>
    new Promise<{ status: number; headers: NodeJS.Dict<string | string[]>; text: string }>((done, fail) => {
      const method = body === undefined ? 'GET' : 'POST'
      request({ host: url.hostname, port: url.port, path, method, headers, agent: false }, async response =>
        done({ status: response.statusCode!, headers: response.headers, text: (await response.toArray()).join('') }),
      )
        .once('error', fail)
        .end(JSON.stringify(body))
    })
  const json = async (path: string, body?: unknown) => JSON.parse((await ask(path, { body })).text)
  return { url, token, ask, json, stop }
}

export type Ui = Awaited<ReturnType<typeof startUi>>
