import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { expect, onTestFinished, test, vi } from 'vitest'
import { stopContainer } from '../../../../../daemon/host/drivers/container/engine.ts'
import { createProgram } from '../../../../../daemon/host/drivers/process/program.ts'
import { seededRandom } from '../../../../../protocol/index.ts'
import { eventually } from '../../../../support/wait.ts'

/**
 * Returns a fake podman script. The first `podman stop` only runs the shell command `firstStop` and stops nothing, as
 * if the container had not started yet. After the second `podman stop`, `podman run` takes 1.5 s to clean up.
 */
const engineWith = (firstStop: string): string => `#!/bin/sh
cd "$(dirname "$0")"
if [ "$1" = stop ]; then
  if [ -e asked ]; then touch stopped; else touch asked; ${firstStop}; fi
  exit
fi
[ "$1" = run ] || exit 125
trap 'echo signalled >state; exit' TERM
echo starting >state
until [ -e stopped ]; do sleep 0.1; done
sleep 1.5
echo clean >state
`

/** Stops a container that is still starting, and returns how `podman run` ended: `clean` or `signalled`. */
async function stopWhileStarting(firstStop: string): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'fleetd-early-stop-'))
  await writeFile(join(directory, 'podman'), engineWith(firstStop), { mode: 0o755 })
  vi.stubEnv('PATH', `${directory}:/usr/bin:/bin`)
  const log = pino({ level: 'silent' })
  const program = createProgram({ directory, random: seededRandom(1), now: Date.now, log, onChange() {} })
  onTestFinished(async () => {
    await program.release()
    await rm(directory, { recursive: true })
  })
  await program.start({
    cwd: directory,
    invocation: async () => ({ command: [join(directory, 'podman'), 'run'], env: {} }),
    stop: () => stopContainer({ name: 'podman' } as never, 'shop', 10_000),
  })
  const state = async () => (await readFile(join(directory, 'state'), 'utf8')).trim()
  await eventually('the client to start', async () => (await state()) === 'starting')
  await program.stop(10_000)
  return state()
}

test.each([
  ['does not exist yet', 'echo "Error: no container with name or ID shop found: no such container" >&2; exit 125'],
  ['cannot be stopped yet', 'echo "Error: shop is in state configured: container state improper" >&2; exit 125'],
  ['has not started yet', 'exit 0'],
])('stopping an app during startup lets `podman run` clean up if the container %s', async (_, firstStop) => {
  expect(await stopWhileStarting(firstStop)).toBe('clean')
})

test('stopping an app during startup signals `podman run` if the container engine is broken', async () => {
  expect(await stopWhileStarting('echo "Error: database is corrupt" >&2; exit 125')).toBe('signalled')
})
