// The program `fleetd`. It only loads the daemon, because V8 parses this file at every start.
import { loadBundle } from './code-cache.ts'
import type * as Daemon from './main.ts'

const daemon = loadBundle(import.meta.dirname) as typeof Daemon
daemon.run()
