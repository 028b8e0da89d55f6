// Preloaded into the daemon of `bench scale`. It prints the main thread's processor time for each long turn of the
// event loop. Wall-clock time would include whatever else the machine runs.
const { openSync, readSync, writeFileSync, writeSync } = require('node:fs')
const { isMainThread } = require('node:worker_threads')

const SHORTEST_MS = 5
/**
 * Each long turn's start and end on the profile's clock, in microseconds, and its processor time.
 * @type {{ kind: string, from: number, to: number, ms: number }[]}
 */
const blocks = []

if (isMainThread) {
  delete process.env.NODE_OPTIONS
  const schedstat = openSync('/proc/thread-self/schedstat', 'r')
  const buffer = Buffer.alloc(64)
  const usedMs = () => Number.parseInt(buffer.toString('latin1', 0, readSync(schedstat, buffer, 0, 64, 0)), 10) / 1e6
  if (process.env.SCALE_PROFILES) profileInto(process.env.SCALE_PROFILES)
  let before = usedMs()
  let since = 0
  let kind = 'loading'
  setInterval(() => {
    const used = usedMs()
    const now = Number(process.hrtime.bigint() / 1_000n)
    if (used - before >= SHORTEST_MS) {
      writeSync(2, `\n${kind} ${Date.now()} ${(used - before).toFixed(1)}\n`)
      blocks.push({ kind, from: since, to: now, ms: used - before })
    }
    before = used
    since = now
    // The daemon handles signals once its code is loaded, just before it opens its data directory.
    if (process.listenerCount('SIGTERM') > 0) kind = 'blocked'
  }, 1).unref()
}

/** @param {string} directory */
function profileInto(directory) {
  const session = new (require('node:inspector').Session)()
  session.connect()
  session.post('Profiler.enable')
  session.post('Profiler.start')
  process.on('exit', () =>
    session.post('Profiler.stop', (_error, { profile }) =>
      writeFileSync(`${directory}/${process.pid}.cpuprofile`, JSON.stringify({ ...profile, blocks })),
    ),
  )
}
