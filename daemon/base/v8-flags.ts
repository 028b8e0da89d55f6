// Switches V8 between its defaults, which favour speed, and flags that save memory in an idle daemon (see
// docs/internals/runtime.md). V8 accepts a code cache, and Node's own, only while the defaults are set.
import { setFlagsFromString } from 'node:v8'

const FLAGS = {
  speed: '--no-optimize-for-size --sparkplug --invocation-count-for-turbofan=3000',
  memory: '--optimize-for-size --no-sparkplug --invocation-count-for-turbofan=45000',
}

let holders = 0

/** Sets V8's defaults, for all threads, until every caller has called the function that it got. */
export function favourSpeed(): () => void {
  if (holders++ === 0) setFlagsFromString(FLAGS.speed)
  return () => {
    if (--holders === 0) setFlagsFromString(FLAGS.memory)
  }
}
