import { mkdirSync, writeFileSync } from 'node:fs'
import { Agent, request } from 'node:http'
import { join } from 'node:path'
import { Validator } from '@seriousme/openapi-schema-validator'
import * as fc from 'fast-check'
import pLimit from 'p-limit'
import { expect, test } from 'vitest'
import { problemSchema } from '../../protocol/api/problem.ts'
import { ask } from '../daemon/api/http/ask.ts'
import { type Call, callsOf, type Description } from '../daemon/api/http/calls.ts'
import { sandbox } from '../support/daemons.ts'

// The number of generated requests. `npm run fuzz:api` sends many more, with a new seed each time.
const CALLS = Number(process.env.API_CALLS ?? 400)
const SEED = Number(process.env.API_SEED ?? (process.env.API_CALLS === undefined ? 1 : Date.now() % 2 ** 31))
const STREAM_READ_MS = 20
/** The response timeout, needed because some calls block by design. Timed-out calls are not checked or counted. */
const ANSWER_TIMEOUT_MS = 10_000

test(`never returns 500 for ${CALLS} valid and invalid requests generated from the API schema`, async () => {
  const box = await sandbox()
  try {
    const [daemon] = await box.fleet(1)
    const address = `unix:${daemon!.socket}`
    const description = (await ask(address, '/v1/openapi.json')).json() as unknown as Description
    expect((await new Validator().validate(description as never)).errors).toBeUndefined()

    const content = join(box.dir, 'content')
    mkdirSync(content)
    writeFileSync(join(content, 'index.html'), 'shop')
    // Requests must not read outside the sandbox, dial other hosts or stop the daemon.
    const tame = (name: string, body: unknown): unknown => {
      if (typeof body !== 'object' || body === null) return body
      const reads = name === 'POST /v1/images/build' || name === 'POST /v1/images/import'
      if (reads && typeof (body as { path?: unknown }).path === 'string') return { ...body, path: content }
      if (name === 'POST /v1/join' && 'addresses' in body && Array.isArray(body.addresses))
        return { ...body, addresses: body.addresses.map(each => (typeof each === 'string' ? '127.0.0.1:1' : each)) }
      return body
    }
    const calls = await fc.sample(callsOf(description, ['POST /v1/leave', 'POST /v1/shutdown'], tame), {
      numRuns: CALLS,
      seed: SEED,
    })
    const agent = new Agent({ keepAlive: true, maxSockets: 16 })
    const atOnce = pLimit(16)
    const statuses = new Map<string, number>()
    const wrong: string[] = []
    await Promise.all(
      calls.map(call =>
        atOnce(async () => {
          const { status, body } = await send(daemon!.socket, agent, call)
          statuses.set(`${status}`, (statuses.get(`${status}`) ?? 0) + 1)
          const sound = status === 200 || status === undefined || isProblem(status, body) || call.path === '/readyz'
          if (status === 500 || !sound) wrong.push(`${call.method} ${call.path} ${call.body}: ${status} ${body}`)
        }),
      ),
    )
    agent.destroy()
    if (process.env.API_CALLS !== undefined) console.log(`seed ${SEED}:`, Object.fromEntries(statuses))
    expect(wrong).toEqual([])
    // Some requests must succeed, or the fuzzer never got past validation.
    expect(statuses.get('200')).toBeGreaterThan(CALLS / 20)
    expect(statuses.get('400')).toBeGreaterThan(CALLS / 10)
    expect((await ask(address, '/healthz')).status).toBe(200)
    expect(daemon!.process.exitCode).toBeNull()
    expect(daemon!.log()).not.toMatch(/request failed|nhandled/)
  } finally {
    await box.close()
  }
}, 3_600_000)

function isProblem(status: number, body: string): boolean {
  try {
    const problem = problemSchema.safeParse(JSON.parse(body))
    return problem.success && problem.data.status === status
  } catch {
    return false
  }
}

/** Sends a request and returns its status and body. The status is undefined if no response arrives in time. */
function send(socketPath: string, agent: Agent, call: Call): Promise<{ status: number | undefined; body: string }> {
  return new Promise((done, fail) => {
    const headers = call.body === undefined ? {} : { 'content-type': 'application/json' }
    const asked = request({ socketPath, agent, method: call.method, path: call.path, headers })
    let body = ''
    let status: number | undefined
    const finish = (): void => {
      clearTimeout(timer)
      done({ status, body })
      if (!ended) asked.destroy()
    }
    let ended = false
    let timer = setTimeout(finish, ANSWER_TIMEOUT_MS)
    asked.once('response', response => {
      status = response.statusCode
      if (response.headers['content-type'] === 'text/event-stream') {
        clearTimeout(timer)
        timer = setTimeout(finish, STREAM_READ_MS)
      }
      response.on('data', part => {
        body += part
      })
      response.once('error', () => undefined)
      response.once('end', () => {
        ended = true
        finish()
      })
    })
    asked.once('error', (error: NodeJS.ErrnoException) => {
      clearTimeout(timer)
      // The daemon has just closed an idle connection. Retry, as a client would.
      if (error.code === 'ECONNRESET' && asked.reusedSocket && status === undefined)
        return void send(socketPath, agent, call).then(done, fail)
      // This has no effect if the test aborted the request itself, because the promise is then already settled.
      fail(new Error(`${call.method} ${call.path} ${call.body}: ${error.message}`, { cause: error }))
    })
    asked.end(call.body)
  })
}
