import { once } from 'node:events'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { Tasks } from '../../../../daemon/host/drivers/tasks/tasks.ts'
import { settings } from '../../../../protocol/index.ts'
import { image, type Lab, lab, quiet, runningIn } from './support.ts'

const POLL = { timeout: 20_000 }

let place: Lab
beforeEach(() => {
  place = lab()
})
afterEach(() => place.close())

/** Creates a task runner that runs commands as plain processes. `remove` fakes the removal of a task's container. */
function tasksWith(remove: () => Promise<void>, more: object = {}): Tasks {
  const run = settings.runSchema.parse({ command: 'true', stopTimeout: '1h' })
  const slot = place.directory
  return new Tasks(
    place.directory,
    {
      release: () => ({ slot, runtime: 'process', run }),
      instance: async digest => ({ image: digest, slot, run, fromRelease: true, env: {} }),
      oneOff: () => ({
        invocation: async instance => ({ command: instance.run.command, env: {} }),
        exitCause: async () => undefined,
        remove,
      }),
      ...more,
    },
    quiet,
  )
}

async function start(tasks: Tasks, script: string) {
  const task = await tasks.attach(image('v1'), ['sh', '-c', script], undefined)
  task.stderr.resume()
  await once(task.stdout.resume(), 'data')
  return task
}

const records = (): string[] => readdirSync(join(place.directory, 'tasks'))
const engineIsDown = (): Promise<void> => Promise.reject(new Error('the engine is down'))

test('reports a task as finished only after its container is removed', async () => {
  const remove = vi.fn().mockImplementationOnce(engineIsDown).mockResolvedValue(undefined)
  const task = await start(tasksWith(remove), 'echo')
  expect(await task.result).toEqual({ outcome: 'exited', code: 0 })
  expect(remove).toHaveBeenCalledTimes(2)
  expect(records()).toEqual([])
})

test('a command in the running instance waits for the end of a pause', async () => {
  const pause = Promise.withResolvers<void>()
  const run = settings.runSchema.parse({ command: 'true' })
  const invocation = vi.fn(async () => ({ command: ['true'], env: {} }))
  const tasks = tasksWith(async () => undefined, {
    running: () => ({ image: image('v1'), slot: place.directory, run, env: {}, colour: 'blue' }),
    untilResumed: () => pause.promise,
    exec: () => ({ invocation, exitCause: async () => undefined, remove: async () => undefined }),
  })
  const started = tasks.exec(image('v1'), ['true'], undefined)
  await (await start(tasks, 'echo')).result
  expect(invocation).not.toHaveBeenCalled()
  pause.resolve()
  const task = await started
  for (const stream of [task.stdout, task.stderr]) stream.resume()
  expect(await task.result).toEqual({ outcome: 'exited', code: 0 })
})

test('retries a failed container removal after a daemon restart', async () => {
  const failing = vi.fn(engineIsDown)
  const first = tasksWith(failing)
  await start(first, 'echo')
  await expect.poll(() => failing.mock.calls.length, POLL).toBeGreaterThan(0)
  await first.release()
  expect(records()).toHaveLength(1)

  const remove = vi.fn(async () => undefined)
  await tasksWith(remove).load()
  await expect.poll(records, POLL).toEqual([])
  expect(remove).toHaveBeenCalledOnce()
})

test('daemon shutdown does not wait for a task that ignores its stop signal', async () => {
  const tasks = tasksWith(async () => undefined)
  const task = await start(tasks, 'trap "" TERM; echo; exec sleep 3600')
  await tasks.release()
  expect(await task.result).toBeUndefined()
  expect(records()).toHaveLength(1)

  for (const pid of runningIn(place.directory)) process.kill(pid, 'SIGKILL')
  await tasksWith(async () => undefined).load()
  await expect.poll(records, POLL).toEqual([])
})
