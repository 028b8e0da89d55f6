// Set-up for the test files that share a process: each file must leave the process as it found it.
import { afterAll, vi } from 'vitest'

const env = { ...process.env }
const cwd = process.cwd()
const timers = { setTimeout, setInterval }
let isOver = false

// A timer that outlived its file could set its next one on the fake clock of another file, so it ends with its file.
for (const [name, start] of Object.entries(timers)) {
  const apply = (_: unknown, __: unknown, [callback, ms, ...args]: [(...args: unknown[]) => void, number]) => {
    // A library may have kept this function when the file imported it.
    if (isOver) return start(callback, ms, ...args)
    const timer: NodeJS.Timeout = start(() => (isOver ? clearInterval(timer) : callback.apply(timer, args)), ms)
    return timer
  }
  Object.assign(globalThis, { [name]: new Proxy(start, { apply }) })
}

afterAll(() => {
  isOver = true
  vi.useRealTimers()
  vi.restoreAllMocks()
  vi.unstubAllGlobals()
  vi.unstubAllEnvs()
  Object.assign(globalThis, timers)
  for (const name of Object.keys(process.env)) if (!(name in env)) delete process.env[name]
  Object.assign(process.env, env)
  process.chdir(cwd)
})

// These change which modules are loaded, so their effect would depend on the files that ran before.
for (const name of ['mock', 'doMock', 'resetModules'] as const)
  vi[name] = () => {
    throw new Error(`cannot use vi.${name} in a shared process; use vi.spyOn, or name the file *.isolated.test.ts`)
  }
