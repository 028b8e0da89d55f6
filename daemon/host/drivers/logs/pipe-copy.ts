// Copies one pipe to its log. All pipes share a process, so nothing here may wait for a disk on the main thread.
import { constants, open as openDescriptor } from 'node:fs'
import { open } from 'node:fs/promises'
import { Socket } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { promisify } from 'node:util'
import { exclusively } from '../../../base/serial-queue.ts'
import { LogWriter } from './log-writer.ts'
import { startStandIn } from './stand-in.ts'
import { TrialWriter } from './trial-log.ts'

/** The size of a pipe's read buffer, equal to the default capacity of a pipe. */
const READ_BYTES = 64 * 1024

export interface CopyRequest {
  readonly pipe: string
  readonly log: string
  /** Set if the program starts beside another instance. */
  readonly trialLog: string | undefined
  readonly isNewRun: boolean
}

/** Starts copying a pipe, until its input ends or it is handed over. Returns the pid of the pipe's stand-in. */
export async function startCopy(request: CopyRequest): Promise<number> {
  // Linux reports the end of a pipe's input only to a reader that has seen it open for writing.
  await using held = await open(request.pipe, 'r+')
  const { dev, ino } = await held.stat()
  const standIn = await startStandIn(request.pipe)
  const input = await promisify(openDescriptor)(request.pipe, constants.O_RDONLY).catch(error => {
    standIn.end()
    throw error
  })
  // If the pipe's last stand-in was killed, its copy may still be writing.
  void exclusively(`${dev}:${ino}`, () => copy(input, request, standIn.stop))
    // The daemon sees the stand-in exit, and asks again.
    .catch(() => undefined)
    .finally(standIn.end)
  return standIn.pid
}

async function copy(input: number, { log, trialLog, isNewRun }: CopyRequest, stop: AbortSignal): Promise<void> {
  const trial = trialLog === undefined ? undefined : new TrialWriter(log, trialLog)
  let writer: LogWriter | undefined
  const takeOverIfDue = async (): Promise<void> => {
    if (writer !== undefined || (await trial?.isOnTrial())) return
    writer = await LogWriter.open(log, isNewRun)
    if (trial !== undefined) await writer.write(trial.takeRest())
  }
  // An app's two instances take turns, so that neither writes into a line of the other.
  await exclusively(log, takeOverIfDue)
  await readPipe(input, stop, bytes =>
    exclusively(log, async () => {
      await takeOverIfDue()
      await (writer ?? trial!).write(bytes)
    }),
  )
  await exclusively(log, async () => {
    // The next reader continues an unfinished line, so write it as it is.
    if (stop.aborted) await takeOverIfDue()
    await trial?.flush()
    await writer?.close()
  })
}

/**
 * Passes a pipe's content to `write`, and closes the pipe. It never reads ahead: what is not being written stays in the
 * pipe, where it outlives this process and slows down only its own program.
 */
async function readPipe(fd: number, stop: AbortSignal, write: (bytes: Buffer) => Promise<void>): Promise<void> {
  const buffer = Buffer.allocUnsafeSlow(READ_BYTES)
  let written: Promise<unknown> = Promise.resolve()
  const callback = (length: number): boolean => {
    written = write(buffer.subarray(0, length)).then(
      () => socket.resume(),
      () => socket.destroy(),
    )
    return false
  }
  const socket = addAbortSignal(stop, new Socket({ fd, writable: false, onread: { buffer, callback } }))
  await new Promise(resolve => socket.on('error', () => undefined).once('close', resolve))
  await written
}
