// Runs an app's own `data.dump` and `data.load` commands beside its program.
import type { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { FleetError, toFleetError } from '../../protocol/index.ts'
import type { DataApp } from './data-set.ts'
import { start } from './programs.ts'

async function runBeside(
  { name, control, workload }: DataApp,
  key: 'dump' | 'load',
  signal: AbortSignal,
  connect: (streams: { readonly stdin: Writable; readonly stdout: Readable }) => Promise<void>,
): Promise<void> {
  const [shell, line] = [control.shell(), workload.run.data?.[key]]
  if (line === undefined) throw new FleetError('refused', `the release of ${name} has no data.${key} command`)
  if (shell === undefined)
    throw new FleetError('unavailable', `data.${key} runs beside the program, and ${name} is not running`)
  const { interpreter = ['/bin/sh', '-c'], isolated = false, ...launch } = shell
  const program = {
    ...launch,
    name: `data.${key}`,
    command: [...interpreter, line],
    stdio: ['pipe', 'pipe', 'pipe'] as const,
  }
  const { child, ended } = await start({ ...program, isolated, signal })
  const [result, piped] = await Promise.allSettled([ended, connect({ stdin: child.stdin!, stdout: child.stdout! })])
  if (result.status === 'rejected') throw result.reason
  if (piped.status === 'rejected')
    throw new FleetError(
      'unavailable',
      `data.${key} did not pass all of the data: ${toFleetError(piped.reason).message}`,
    )
}

/** Closes `to` even if the command cannot be started, since its reader would wait for ever. */
export const dumpInto = (app: DataApp, to: Writable, signal: AbortSignal): Promise<void> =>
  runBeside(app, 'dump', signal, ({ stdin, stdout }) => {
    stdin.end()
    return pipeline(stdout, to)
  }).finally(() => to.end())

export const loadFrom = (app: DataApp, from: Readable, signal: AbortSignal): Promise<void> =>
  runBeside(app, 'load', signal, ({ stdin, stdout }) => {
    stdout.resume()
    return pipeline(from, stdin)
  })
