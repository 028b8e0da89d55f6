// A stand-in is an idle shell that represents one pipe of the shared log writer. It has the pipe as its standard input,
// which it never reads, and lives for as long as the writer reads the pipe. A daemon thus finds and watches each pipe's
// reader by itself. fleetd 0.3 takes a stand-in for a writer of its own, so a downgrade starts no second reader.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { open } from 'node:fs/promises'
import type { Duplex } from 'node:stream'

/** The environment variable by which a restarted daemon finds a pipe's reader, without needing a record on disk. */
export const PIPE_VARIABLE = 'FLEET_LOG_PIPE'
export const STAND_IN_NAME = 'sh'
/** Asks a stand-in's writer to give up the pipe. This signal is harmless to a shell that has not set its trap yet. */
export const HANDOVER_SIGNAL = 'SIGURG'

/**
 * Descriptor 3 is a socket to the writer. The shell passes the signal on, and exits once the writer closes its end. A
 * subshell waits for that, because `read` replaces the standard input meanwhile.
 */
const SCRIPT = `trap '' TERM INT HUP; trap 'echo >&3' URG; read _ <&3 & until wait; do :; done`

export interface StandIn {
  readonly pid: number
  /** Aborts when the writer must stop reading the pipe: on a handover, or because the stand-in was killed. */
  readonly stop: AbortSignal
  end(): void
}

/** The caller must hold the pipe open for writing, or this would wait for a program to open it. */
export async function startStandIn(pipe: string): Promise<StandIn> {
  await using input = await open(pipe, 'r')
  const child = spawn(`/bin/${STAND_IN_NAME}`, ['-c', SCRIPT, 'fleetd-log', pipe], {
    env: { [PIPE_VARIABLE]: pipe },
    stdio: [input.fd, 'ignore', 'ignore', 'pipe'],
    detached: true,
  })
  await once(child, 'spawn')
  const stop = new AbortController()
  const abort = (): void => stop.abort()
  const socket = (child.stdio[3] as Duplex).on('data', abort).on('error', abort)
  child.once('exit', abort)
  return { pid: child.pid!, stop: stop.signal, end: () => void socket.destroy() }
}
