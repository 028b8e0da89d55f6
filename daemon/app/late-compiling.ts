// What an idle daemon does is not worth compiling to machine code, so V8 waits for 15 times as much work as it would (docs/decisions/0007).
// Set here, before anything else is loaded, and not with the other flags in the daemon's first line: this one has another name from
// Node 22 on, and node does not start with a flag that it does not know.
import { setFlagsFromString } from 'node:v8'

const major = Number.parseInt(process.versions.node, 10)
if (major === 20) setFlagsFromString('--interrupt-budget=2000000')
if (major >= 22) setFlagsFromString('--invocation-count-for-turbofan=45000')
