// Preloaded into the daemon of `bench scale`. It prints the main thread's processor time for each long turn of the
// event loop. Wall-clock time would include whatever else the machine runs.
const { openSync, readSync, writeFileSync, writeSync } = require('node:fs')
const { isMainThread } = require('node:worker_threads')

const SHORTEST_MS = 5

if (isMainThread) {
  delete process.env.NODE_OPTIONS
  const schedstat = openSync('/proc/thread-self/schedstat', 'r')
  const buffer = Buffer.alloc(64)
  const usedMs = () => Number.parseInt(buffer.toString('latin1', 0, readSync(schedstat, buffer, 0, 64, 0)), 10) / 1e6
  if (process.env.SCALE_PROFILES) profileInto(process.env.SCALE_PROFILES)
  let before = usedMs()
  let kind = 'loading'
  setInterval(() => {
    const used = usedMs()
    if (used - before >= SHORTEST_MS) writeSync(2, `\n${kind} ${Date.now()} ${(used - before).toFixed(1)}\n`)
    before = used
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
      writeFileSync(`${directory}/${process.pid}.cpuprofile`, JSON.stringify(profile)),
    ),
  )
}
