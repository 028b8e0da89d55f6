// Loaded into the daemon under test with --import. On SIGUSR2 it writes a reading to the file FUZZ_READING.
import { subscribe } from 'node:diagnostics_channel'
import { readdirSync, renameSync, writeFileSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import v8 from 'node:v8'
import { runInNewContext } from 'node:vm'

const TICK_MS = 5

/** Processor time of all the daemon's threads. Unlike wall time, it does not count waiting for a busy machine. */
function cpuMs() {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000
}

// A timer cannot fire inside a turn of the event loop, so the time between two ticks is an upper bound on any turn.
let lastMs = cpuMs()
let stallMs = 0
function tick() {
  const now = cpuMs()
  stallMs = Math.max(stallMs, now - lastMs)
  lastMs = now
}
setInterval(tick, TICK_MS).unref()

// The daemon's periodic garbage collection (periodic-gc.ts) does not depend on the input, so it is not counted as a
// stall. It is timed separately, using the V8 flags that the daemon sets just before and after it.
let scheduledGcMs = 0
const { setFlagsFromString } = v8
v8.setFlagsFromString = flags => {
  if (flags === '--compact-on-every-full-gc') tick()
  if (flags === '--no-compact-on-every-full-gc') {
    scheduledGcMs = Math.max(scheduledGcMs, cpuMs() - lastMs)
    lastMs = cpuMs()
  }
  setFlagsFromString(flags)
}
syncBuiltinESMExports()

process.on('SIGUSR2', async () => {
  tick()
  const longest = { stallMs, scheduledGcMs }
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc')
  // Collect twice, because finalizers run after the first collection and make more memory collectable.
  for (let round = 0; round < 2; round++) {
    collect()
    await new Promise(resolve => setTimeout(resolve, 50))
  }
  const { heapUsed, external, rss } = process.memoryUsage()
  const reading = {
    ...longest,
    liveBytes: heapUsed + external,
    rssBytes: rss,
    peakBytes: process.resourceUsage().maxRSS * 1024,
    descriptors: readdirSync('/proc/self/fd').length,
  }
  const file = String(process.env.FUZZ_READING)
  writeFileSync(`${file}.new`, JSON.stringify(reading))
  renameSync(`${file}.new`, file)
  lastMs = cpuMs()
  stallMs = 0
  scheduledGcMs = 0
})

// Planted faults, which show that the fuzzer notices them. Each is triggered by incoming connections.
const leaked = []
let connections = 0
subscribe('net.server.socket', () => {
  if (process.env.FUZZ_PLANT === 'leak') leaked.push(Buffer.alloc(64 * 1024, 1))
  if (process.env.FUZZ_PLANT === 'stall' && ++connections % 20 === 0) for (const end = cpuMs() + 120; cpuMs() < end;);
})
