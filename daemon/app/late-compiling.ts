// Makes V8 wait for 15 times more work before it optimizes a function, which saves memory in an idle daemon (see
// docs/internals/runtime.md). This runs before anything else is loaded. The flag cannot go in the shebang line: its
// name changed in Node 22, and node refuses to start with an unknown flag.
import { setFlagsFromString } from 'node:v8'

const major = Number.parseInt(process.versions.node, 10)
if (major === 20) setFlagsFromString('--interrupt-budget=2000000')
if (major >= 22) setFlagsFromString('--invocation-count-for-turbofan=45000')
