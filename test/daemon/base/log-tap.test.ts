import { expect, test } from 'vitest'
import { createLog, type DaemonLogLine } from '../../../daemon/base/log.ts'

// Creates a logger and a listener that collects lines. The logger's level is `error`, to keep the test's stderr quiet.
const logged = async () => {
  const { log, tap } = await createLog('error', 'json')
  const lines: DaemonLogLine[] = []
  return { log, tap, lines, listener: (line: DaemonLogLine) => void lines.push(line) }
}

test('a listener receives lines at its level from all child loggers until it unsubscribes', async () => {
  const { log, tap, lines, listener } = await logged()
  const before = log.child({ layer: 'app' })
  log.info('nobody listens')
  const end = tap.listen('debug', listener)
  before.debug({ turn: 1 }, 'a detail')
  log.child({ layer: 'web' }).info('more')
  log.trace('below its level')
  end()
  log.info('nobody listens any more')
  before.debug('nor here')
  expect(lines).toMatchObject([
    { level: 'debug', message: 'a detail', fields: { layer: 'app', turn: 1 } },
    { level: 'info', message: 'more', fields: { layer: 'web' } },
  ])
  expect(Math.abs(lines[0]!.at - Date.now())).toBeLessThan(60_000)
  expect(log.level).toBe('error')
  expect(before.level).toBe('error')
})

test("filters lines by each listener's own log level", async () => {
  const { log, tap, lines, listener } = await logged()
  const other: DaemonLogLine[] = []
  tap.listen('trace', listener)
  tap.listen('warn', line => void other.push(line))
  log.trace('t')
  log.warn('w')
  expect(lines.map(({ message }) => message)).toEqual(['t', 'w'])
  expect(other.map(({ message }) => message)).toEqual(['w'])
})

test('does not send a listener the lines that it logs itself', async () => {
  const { log, tap, lines, listener } = await logged()
  tap.listen('info', line => {
    listener(line)
    log.info('an echo')
  })
  log.info('once')
  expect(lines.map(({ message }) => message)).toEqual(['once'])
})
