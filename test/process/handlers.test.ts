import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

let box: Sandbox
let asker: Daemon
let worker: Daemon
let seen: string

beforeAll(async () => {
  box = await sandbox()
  seen = join(box.dir, 'seen')
  const handlers = [
    ...['--event-handler', `user:deploy=printf '%s %s ' "$SERF_USER_EVENT" "$FLEET_SEQ" >> ${seen}; cat >> ${seen}`],
    ...['--event-handler', 'query:load=printf "0.5 on %s" "$SERF_SELF_NAME"'],
  ]
  const daemons = await box.fleet(2, index => (index === 1 ? { flags: handlers } : {}))
  ;[asker, worker] = daemons as [Daemon, Daemon]
  await bothAlive()
})
afterAll(() => box?.close())

async function bothAlive(): Promise<void> {
  await eventually('the asker to see both', async () => {
    const { members } = await asker.json<{ members: { status: string }[] }>('members')
    return members.filter(({ status }) => status === 'alive').length === 2
  })
}

/** Returns the lines that the handlers have written, except a last line that is still incomplete. */
const lines = (): string[] => (existsSync(seen) ? readFileSync(seen, 'utf8').split('\n').slice(0, -1) : [])

test("another host's handler gets each user event and its payload once, even if that host was offline", async () => {
  expect((await asker.ctl('event', 'deploy', 'v1')).code).toBe(0)
  await eventually('the first to be handled', () => lines().join() === 'deploy 1 v1')
  worker.kill('SIGKILL')
  await worker.exited()
  expect((await asker.ctl('event', 'other', 'x')).code).toBe(0)
  expect((await asker.ctl('event', 'deploy', 'v2')).code).toBe(0)
  worker = await worker.restart()
  await eventually('the second to be handled', () => lines().length === 2, { seen: lines })
  expect(lines()).toEqual(['deploy 1 v1', 'deploy 3 v2'])
})

test("returns a query handler's output as the host's response", async () => {
  await bothAlive()
  const { stdout, code } = await asker.ctl('query', 'load', '--timeout', '5s')
  expect(code).toBe(0)
  expect(stdout).toContain('0.5 on n1')
})

test('fleetd agent -replay runs a handler for an event from before the host joined', async () => {
  expect((await asker.ctl('event', 'early', 'v0')).code).toBe(0)
  const { token } = await asker.json<{ token: string }>('invite')
  const replayed = join(box.dir, 'replayed')
  const serfFlags = ['-replay', '-rpc-addr=127.0.0.1:0', `-event-handler=user:early=cat >> ${replayed}`]
  await box.start({ name: 'late', join: [token], serfFlags })
  await eventually('the handler to run', () => existsSync(replayed) && readFileSync(replayed, 'utf8') === 'v0\n')
})
