import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'

/** Runs a script and returns the listener count that listeners.mjs reports afterwards. */
function counted(program: string): number {
  const script = `${program}; setTimeout(() => { gc(); process.emit('SIGUSR2') })`
  const flags = ['--expose-gc', '--no-warnings', `--import=${new URL('listeners.mjs', import.meta.url)}`]
  const printed = execFileSync('sh', ['-c', '"$@" 2>&1', 'sh', process.execPath, ...flags, '--eval', script])
  return Number(/^listeners: (\d+)$/m.exec(String(printed))![1])
}

test('counts live listeners on emitters and signals, but not removed or garbage-collected ones', () => {
  const leaking = `
    globalThis.kept = [new events.EventEmitter(), new AbortController().signal]
    for (let n = 0; n < 100; n++) {
      kept[0].once('never', () => {})
      kept[1].addEventListener('abort', () => {})
      kept[0].once('soon', () => {})
      new events.EventEmitter().on('never', () => {})
    }
    kept[0].emit('soon')`
  expect(counted(leaking) - counted('')).toBe(200)
})
